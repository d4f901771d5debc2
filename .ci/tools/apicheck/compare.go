package main

import (
	"go/constant"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/mod/semver"
)

// versionConstants may rise but not fall. They are named by package directory and constant.
var versionConstants = []string{
	"cluster.MinFeatureLevel",
	"cluster/identity.Format",
	"deploy/npm.Version",
	"fsm.FeatureLevel",
	"fsm/backup.Version",
	"fsm/store.DigestFormat",
	"rpc/format/jsonl.Version",
	"rpc/format/archive.Format",
	"rpc/plugin/module.ABIVersion",
	"rpc/plugin/sdk.APIVersion",
	"rpc/plugin/sdk/guest.ABIVersion",
}

// stubPackage is the name of the packages that hold generated gRPC stubs.
const stubPackage = "graphgrpc"

// apidiff's messages for the two kinds of change that may be allowed.
var (
	valueChanged       = regexp.MustCompile(`^(\w+): value changed from `)
	serviceMethodAdded = regexp.MustCompile(`^\w+(Client|Server)\.[A-Z]\w*: added$`)
)

// compare returns the incompatible and the compatible changes from the released module to the current one.
func compare(released, current module) (broken, added []string) {
	followAliases(released, current)
	for _, old := range released.public() {
		dir := strings.TrimPrefix(old.Path(), current.path+"/")
		now := current.packages[old.Path()]
		if now == nil || now.Name() != old.Name() {
			broken = append(broken, dir+": package removed or renamed")
			continue
		}
		for _, change := range apidiff.Changes(old, now).Changes {
			if change.Compatible || allowed(dir, change.Message, old, now) {
				added = append(added, dir+": "+change.Message)
			} else {
				broken = append(broken, dir+": "+change.Message)
			}
		}
	}
	return broken, added
}

// allowed reports whether a change that apidiff calls incompatible is one of the two documented exceptions.
func allowed(dir, message string, old, now *types.Package) bool {
	if path.Base(dir) == stubPackage && serviceMethodAdded.MatchString(message) {
		return true
	}
	m := valueChanged.FindStringSubmatch(message)
	if m == nil || !slices.Contains(versionConstants, dir+"."+m[1]) {
		return false
	}
	value := func(p *types.Package) constant.Value { return p.Scope().Lookup(m[1]).(*types.Const).Val() }
	return rose(value(old), value(now))
}

// rose compares integers, and strings that end in a version: "1.2.0" or "mg-archive/2".
func rose(old, now constant.Value) bool {
	if old.Kind() != constant.String {
		return constant.Compare(now, token.GTR, old)
	}
	oldPrefix, oldVersion := path.Split(constant.StringVal(old))
	nowPrefix, nowVersion := path.Split(constant.StringVal(now))
	return oldPrefix == nowPrefix && semver.Compare("v"+nowVersion, "v"+oldVersion) > 0
}
