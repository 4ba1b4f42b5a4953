package plot

import (
	"fmt"
	"io"
	"strings"
)

// Lines is a line chart whose axes both start at 0.
type Lines struct {
	Title        string
	XUnit, YUnit string
	Lines        []Line
}

// Line is a series of points, in the order of X.
type Line struct {
	Name   string
	Points []Point
}

// Point is a measured point of a Line.
type Point struct{ X, Y float64 }

// WriteSVG writes the chart as SVG.
func (l Lines) WriteSVG(w io.Writer) error {
	const left, right, top, bottom = margin + 50, width - margin - 30, titleHeight + 2*lineHeight + 10, 340
	var names []string
	var maxX, maxY float64
	for _, line := range l.Lines {
		names = append(names, line.Name)
		for _, p := range line.Points {
			maxX, maxY = max(maxX, p.X), max(maxY, p.Y)
		}
	}
	c := newCanvas(bottom+2*lineHeight+10, l.Title)
	c.legend(titleHeight+8, names)
	xs, ys := ticks(maxX, 8), ticks(maxY, 5)
	x := func(v float64) float64 { return left + (right-left)*v/xs[len(xs)-1] }
	y := func(v float64) float64 { return bottom - (bottom-top)*v/ys[len(ys)-1] }
	for _, v := range ys {
		c.line("grid", left, y(v), right, y(v))
		c.text(left-8, y(v)+4, "end", "quiet", Number(v))
	}
	for _, v := range xs {
		c.text(x(v), bottom+18, "middle", "quiet", Number(v))
	}
	c.text(margin, top-14, "start", "quiet", l.YUnit)
	c.text((left+right)/2, bottom+36, "middle", "quiet", l.XUnit)
	for i, line := range l.Lines {
		var at []string
		for _, p := range line.Points {
			at = append(at, formatCoord(x(p.X))+","+formatCoord(y(p.Y)))
		}
		fmt.Fprintf(c, `<polyline class="l%d" points="%s"/>`+"\n", i%colours, strings.Join(at, " "))
		for _, p := range line.Points {
			fmt.Fprintf(c, `<circle class="s%d" cx="%s" cy="%s" r="4"><title>%s: %s</title></circle>`+"\n",
				i%colours, formatCoord(x(p.X)), formatCoord(y(p.Y)), escape(line.Name), Number(p.Y))
		}
	}
	return c.writeTo(w)
}
