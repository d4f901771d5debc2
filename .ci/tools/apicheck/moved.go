package main

import (
	"go/types"
	"maps"
	"slices"
)

// followAliases makes a type that moved to another package of the module, and left an alias behind, comparable with its
// released declaration.
//
// apidiff identifies a type of another package by its path and name, and does not look inside it. So the moved type gets
// the package and name under which it was released: apidiff then compares its fields and methods, and accepts it in
// every signature. An internal type that the release exported through an alias is treated alike on both sides.
func followAliases(released, current module) {
	for _, path := range slices.Sorted(maps.Keys(released.packages)) {
		old, now := released.packages[path], current.packages[path]
		if now == nil {
			continue
		}
		for _, name := range old.Scope().Names() {
			was, is := definedType(old, name), definedType(now, name)
			if was == nil || is == nil || !current.owns(is.Pkg().Path()) {
				continue
			}
			if released.importable(old) && released.owns(was.Pkg().Path()) && !released.importable(was.Pkg()) {
				rename(was, old, name)
				rename(is, now, name)
			}
			// An alias of another released type merges two types, which breaks a type switch that lists both.
			wasDefinedHere := was.Pkg() == old && was.Name() == name
			if wasDefinedHere && is.Pkg() != now && !released.defines(is) {
				rename(is, now, name)
			}
		}
	}
}

// definedType returns the declaration of the type that a name stands for, or nil if there is none or it is generic.
func definedType(p *types.Package, name string) *types.TypeName {
	object, ok := p.Scope().Lookup(name).(*types.TypeName)
	if !ok {
		return nil
	}
	named, ok := types.Unalias(object.Type()).(*types.Named)
	if !ok || named.TypeParams().Len() > 0 || named.Obj().Pkg() == nil {
		return nil
	}
	return named.Obj()
}

// defines reports whether the module has a type with the same package path and name.
func (m module) defines(t *types.TypeName) bool {
	p := m.packages[t.Pkg().Path()]
	return p != nil && definedType(p, t.Name()) != nil
}

// rename changes the declaration in place, so that every use of the type follows.
func rename(t *types.TypeName, p *types.Package, name string) {
	*t = *types.NewTypeName(t.Pos(), p, name, t.Type())
}
