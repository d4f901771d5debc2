package console

// This file has the geometry of the provenance and agent graphs, in pixels. drawing.tmpl renders it.

import (
	"cmp"
	"fmt"
)

type point struct{ X, Y int }

// A box is the place of a card or a label.
type box struct {
	point
	Width, Height int
}

func (b box) left() point  { return point{b.X, b.Y + b.Height/2} }
func (b box) right() point { return point{b.X + b.Width, b.Y + b.Height/2} }

type wire struct {
	// Class has further CSS classes.
	Path, Class string
	Inferred    bool
	// Arrow is where the wire ends in an arrowhead, or nil.
	Arrow *point
}

// A picture has the wires of a drawing, and the size that holds its boxes.
type picture struct {
	Wires         []wire
	Width, Height int
}

func (p *picture) place(at point, width, height int) box {
	p.Width = max(p.Width, at.X+width)
	p.Height = max(p.Height, at.Y+height)
	return box{at, width, height}
}

// elbow returns a path that runs sideways to the vertical line at trunk, along it, and then right to its end.
func elbow(from, to point, trunk int) string {
	const radius = 6
	if from.Y == to.Y {
		return fmt.Sprintf("M%d %dH%d", from.X, from.Y, to.X)
	}
	dx := radius * cmp.Compare(trunk, from.X)
	dy := radius * cmp.Compare(to.Y, from.Y)
	return fmt.Sprintf("M%d %dH%dq%d 0 %d %dV%dq0 %d %d %dH%d", from.X, from.Y, trunk-dx, dx, dx, dy, to.Y-dy, dy, radius, dy, to.X)
}
