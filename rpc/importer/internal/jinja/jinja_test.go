package jinja

import (
	"strings"
	"testing"
)

func TestFreeNames(t *testing.T) {
	tests := []struct{ name, text, want string }{
		{"no Jinja", "a {b} ${c} }} %}", ""},
		{"once each", "{{a}}{{ b }}{{- a -}}", "a b"},
		{"members", "{{a.b.c}} {{ d[e] }} {{ f | g(h) | i }} {{ j is k }} {{ l is not m }} {{ n(o=p) }} {{ q == r }}", "a d e f h j l n p q r"},
		{"words of the language", "{{ a and not b or c in d if true else none }}", "a b c d"},
		{"strings", `{{ "a }} b" ~ 'c\'d' }}{{ e }}`, "e"},
		{"brackets", "{{ {'a': {'b': c}} }}{{ d }}", "c d"},
		{"loop", "{% for a, b in c %}{{ a }}{{ b }}{{ loop.index }}{{ d }}{% else %}{{ a }}{% endfor %}{{ b }}", "c d a b"},
		{"loop with a condition", "{%- for a in b if a.c == d -%}{{ a }}{%- endfor -%}{{ a }}", "b d a"},
		{"set", "{{ a }}{% set a = b %}{{ a }}{% set c.d = e %}{{ c }}", "a b e"},
		{"set for good", "{% if a %}{% set b = 1 %}{% elif c %}{% endif %}{{ b }}", "a c"},
		{"with", "{% with a = b, c = (d, e) %}{{ a }}{{ c }}{% endwith %}{{ a }}", "b d e a"},
		{"macro", "{% macro m(a, b=1) %}{{ a }}{{ c }}{% endmacro %}{{ m(1) }}{{ a }}", "c a"},
		{"comment and raw", "{# {{a}} #}{% raw %}{{b}}{% endraw %}{%- raw -%}{{c}}{%- endraw -%}{{d}}", "d"},
		{"not closed", "{{ a }}{{ b {% if c %}", "a"},
		{"closed too often", "{% endfor %}{% endif %}{{ a }}{% endwith %}", "a"},
		{"other letters", "{{ größe }}", "größe"},
		{"at the end", "{", ""},
	}
	for _, tt := range tests {
		if got := strings.Join(FreeNames(tt.text), " "); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
