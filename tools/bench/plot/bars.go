package plot

import (
	"fmt"
	"io"
)

// Bars is a chart with a horizontal bar for each thing that is compared.
type Bars struct {
	Title   string
	Unit    string   // of the axis
	Series  []string // names of a bar's parts; the legend needs at least two
	Bars    []Bar
	AxisMax float64 // the axis extends at least to this value
	Mark    string  // legend text for the marks; empty if there are none
}

// Bar is one bar of a Bars chart.
type Bar struct {
	Name  string // drawn above the bar; may be long
	Parts []float64
	Label string  // drawn to the right of the bar
	Mark  float64 // position of a line across the bar; 0 for none
}

// WriteSVG writes the chart as SVG.
func (b Bars) WriteSVG(w io.Writer) error {
	const barPitch, barHeight = 44, 16
	largest, label := b.AxisMax, textWidth(b.Mark)+10
	for _, bar := range b.Bars {
		label = max(label, textWidth(bar.Label))
		largest = max(largest, sum(bar.Parts), bar.Mark)
	}
	top := float64(titleHeight)
	if len(b.Series) > 1 {
		top += lineHeight
	}
	bottom := top + barPitch*float64(len(b.Bars)) + 6
	c := newCanvas(bottom+2*lineHeight+6, b.Title)
	if len(b.Series) > 1 {
		c.legend(titleHeight+8, b.Series)
	}
	const left = margin
	right := max(width-margin-label-12, width/3)
	axis := ticks(largest, 5)
	x := func(v float64) float64 { return left + (right-left)*v/axis[len(axis)-1] }
	for i, v := range axis {
		anchor := "middle"
		if i == 0 {
			anchor = "start"
		}
		c.line("grid", x(v), bottom-4, x(v), bottom)
		c.text(x(v), bottom+14, anchor, "quiet", Number(v))
	}
	c.line("grid", left, bottom, right, bottom)
	c.text(left, bottom+32, "start", "quiet", b.Unit)
	if b.Mark != "" {
		c.line("mark", right+14, bottom+21, right+14, bottom+35)
		c.text(right+22, bottom+32, "start", "quiet", b.Mark)
	}
	for i, bar := range b.Bars {
		y := top + barPitch*float64(i)
		c.text(left, y+12, "start", "", bar.Name)
		y += 18
		at := 0.0
		for j, part := range bar.Parts {
			c.rect(fmt.Sprintf("s%d", j%colours), x(at), y, x(at+part)-x(at), barHeight)
			at += part
		}
		if bar.Mark > 0 {
			c.line("mark", x(bar.Mark), y-3, x(bar.Mark), y+barHeight+3)
		}
		c.text(right+12, y+12, "start", "", bar.Label)
	}
	return c.writeTo(w)
}

func sum(values []float64) (s float64) {
	for _, v := range values {
		s += v
	}
	return s
}
