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

// towards returns the point at a distance from p on the horizontal or vertical line to another.
func (p point) towards(other point, distance int) point {
	return point{p.X + distance*cmp.Compare(other.X, p.X), p.Y + distance*cmp.Compare(other.Y, p.Y)}
}

func (p point) distance(other point) int {
	return max(p.X-other.X, other.X-p.X, p.Y-other.Y, other.Y-p.Y)
}

// polyline returns a path with rounded corners through at least two points. Its segments are horizontal or vertical.
func polyline(points []point) string {
	path := fmt.Sprintf("M%d %d", points[0].X, points[0].Y)
	last := len(points) - 1
	for i := 1; i < last; i++ {
		corner := points[i]
		radius := min(6, corner.distance(points[i-1])/2, corner.distance(points[i+1])/2)
		from, to := corner.towards(points[i-1], radius), corner.towards(points[i+1], radius)
		path += fmt.Sprintf("L%d %dQ%d %d %d %d", from.X, from.Y, corner.X, corner.Y, to.X, to.Y)
	}
	return path + fmt.Sprintf("L%d %d", points[last].X, points[last].Y)
}

// arrowhead returns the path of the arrowhead at the end of a polyline.
func arrowhead(points []point) string {
	before, end := points[len(points)-2], points[len(points)-1]
	tip, base := end.towards(before, 1), end.towards(before, 7)
	dx, dy := 4*cmp.Compare(tip.Y, base.Y), 4*cmp.Compare(tip.X, base.X)
	return fmt.Sprintf("M%d %dL%d %dL%d %d", base.X-dx, base.Y-dy, tip.X, tip.Y, base.X+dx, base.Y+dy)
}
