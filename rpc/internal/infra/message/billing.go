package message

import (
	"cmp"
	"slices"
)

// longLifetime is the lifetime of OpenAI's cache writes that have the higher price.
const longLifetime = "12h"

// Billing is what a request asks for that decides its price. It applies where the reply states nothing.
type Billing struct {
	// Tier is the service tier, or [FastTier].
	Tier string
	// cache is OpenAI's prompt_cache_options, and messages the list that may have breakpoints.
	cache    object
	messages any
}

// BillingOf reads the parameters and the body of a request. The parameters take precedence, and either may be nil.
func BillingOf(parameters map[string]any, body any) Billing {
	request, _ := asObject(body)
	b := Billing{messages: request.value("messages", "input")}
	for _, o := range []object{parameters, request.object(settingGroups...), request} {
		if o.text("speed") == FastTier {
			b.Tier = FastTier
		}
		b.Tier = ServiceTier(b.Tier, o.text("service_tier", "serviceTier"))
		if b.cache == nil {
			b.cache = o.object("prompt_cache_options")
		}
	}
	return b
}

// DependsOnMessages reports whether the breakpoints in the messages decide [Billing.LongWrites]. u may be nil.
func (b Billing) DependsOnMessages(u *Usage) bool {
	hasShortImplicit := b.cache.text("mode") != "explicit" && b.cache.text("ttl") != longLifetime
	return u != nil && u.CacheCreation > 0 && !hasShortImplicit
}

// LongWrites returns the cache writes of a call if each of its breakpoints lasts 12 hours, and else 0. u may be nil.
func (b Billing) LongWrites(u *Usage) int64 {
	if !b.DependsOnMessages(u) {
		return 0
	}
	isLong := b.cache.text("ttl") == longLifetime
	for _, m := range (object{"messages": b.messages}).objects("messages") {
		for _, part := range slices.Concat(m.objects("content"), m.objects("output")) {
			if breakpoint := part.object("prompt_cache_breakpoint"); breakpoint != nil {
				if cmp.Or(breakpoint.text("ttl"), b.cache.text("ttl")) != longLifetime {
					return 0
				}
				isLong = true
			}
		}
	}
	if !isLong {
		return 0
	}
	return u.CacheCreation
}
