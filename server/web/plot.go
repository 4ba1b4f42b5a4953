package web

import (
	"fmt"
	"html/template"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The plot area is plotWidth by plotHeight, with value labels to its left and times below.
const (
	plotWidth  = 300
	plotHeight = 80
)

// stretch is a period in one state. Plots shade those in which the guest was unprotected.
type stretch struct {
	From, To time.Time
	Tone     tone
	Text     string
}

// plot is a time series chart.
type plot struct {
	Title, Unit string
	From        time.Time
	Step        time.Duration
	Values      []*float64 // nil: unknown
	Shaded      []stretch
	// Others are further lines, limited by the number of strokes.
	Others [][]*float64
	// Limit is the highest possible value, and the top of the plot unless a value exceeds it; 0 if there is none.
	Limit float64
}

// strokes are the classes of a plot's lines. They differ in more than colour.
var strokes = []string{"line", "line dashed", "line dotted"}

// Now returns the last known value, formatted.
func (p plot) Now() string {
	for _, v := range slices.Backward(p.Values) {
		if v != nil {
			return amount(*v, p.Unit)
		}
	}
	return "unknown"
}

// amount formats a value with its unit. For "%", v is a fraction of 1.
func amount(v float64, unit string) string {
	if per, is := strings.CutPrefix(unit, "bytes"); is {
		return strings.Replace(size(v), "bytes", "B", 1) + per
	}
	digits := 2
	if unit == "%" {
		v, digits = 100*v, 1
	}
	if v >= 10 {
		digits = 0
	}
	number := strconv.FormatFloat(math.Round(v*math.Pow10(digits))/math.Pow10(digits), 'f', -1, 64)
	if number == "1" && unit == "cores" {
		return "1 core"
	}
	return number + " " + unit
}

// top returns the limit, or a round number that no value exceeds.
func (p plot) top() float64 {
	most := 0.0
	for _, v := range slices.Concat(p.Values, slices.Concat(p.Others...)) {
		if v != nil {
			most = max(most, *v)
		}
	}
	if p.Limit > 0 && most <= p.Limit*1.001 { // values are rounded
		return p.Limit
	}
	if p.Unit == "cores" {
		most = max(most, 0.1) // the smallest scale
	}
	if strings.HasPrefix(p.Unit, "bytes") {
		return math.Pow(2, math.Ceil(math.Log2(max(most, 1024))))
	}
	if most <= 0 {
		return 1
	}
	unit := math.Pow(10, math.Floor(math.Log10(most)))
	for _, n := range []float64{1, 2, 5, 10} {
		if most <= n*unit {
			return n * unit
		}
	}
	return 10 * unit
}

// SVG draws the plot.
func (p plot) SVG() template.HTML {
	var b strings.Builder
	end := p.From.Add(p.Step * time.Duration(max(len(p.Values)-1, 1)))
	fmt.Fprintf(&b, `<svg viewBox="-62 -8 374 108" role="img" aria-label="%s, now %s">`, template.HTMLEscapeString(p.Title), template.HTMLEscapeString(p.Now()))
	top := p.top()
	b.WriteString(`<g class="grid"><path d="M0 0H300M0 40H300M0 80H300"/>`)
	for i, v := range []float64{top, top / 2, 0} {
		fmt.Fprintf(&b, `<text x="-6" y="%d">%s</text>`, 4+40*i, template.HTMLEscapeString(amount(v, p.Unit)))
	}
	b.WriteString("</g>\n")
	b.WriteString(shades(p.Shaded, p.From, end))
	for i, values := range slices.Concat([][]*float64{p.Values}, p.Others) {
		fmt.Fprintf(&b, `<path class="%s" d="%s"/>`+"\n", strokes[i], trace(values, top))
	}
	b.WriteString(timeAxis(p.From, end, plotHeight+16))
	b.WriteString("</svg>")
	return template.HTML(b.String())
}

// trace returns the SVG path through values. Unknown values leave gaps, and an isolated value becomes a dot.
func trace(values []*float64, top float64) string {
	var b strings.Builder
	for i, v := range values {
		if v == nil {
			continue
		}
		form := "L%.1f %.1f"
		if i == 0 || values[i-1] == nil {
			form = "M%.1f %.1fh0"
		}
		fmt.Fprintf(&b, form, float64(i)*plotWidth/float64(max(len(values)-1, 1)), plotHeight*(1-*v/top))
	}
	return b.String()
}

// xOf maps a time between from and to onto 0 to plotWidth.
func xOf(t, from, to time.Time) float64 {
	return min(max(float64(t.Sub(from))/float64(max(to.Sub(from), 1)), 0), 1) * plotWidth
}

func shades(all []stretch, from, to time.Time) string {
	var b strings.Builder
	for _, s := range all {
		x, end := xOf(s.From, from, to), xOf(s.To, from, to)
		if s.To.Before(from) || s.From.After(to) || s.Tone == toneOK || s.Tone == toneNeutral {
			continue
		}
		fmt.Fprintf(&b, `<rect class="gap" x="%.1f" width="%.1f" height="%d"><title>%s</title></rect>`+"\n", x, max(end-x, 1.5), plotHeight, template.HTMLEscapeString(s.Text))
	}
	return b.String()
}

// timeAxis returns the time labels below a plot. The script converts them to the reader's zone.
func timeAxis(from, to time.Time, y int) string {
	var b strings.Builder
	b.WriteString(`<g class="x">`)
	kind, form := "time", "15:04"
	if to.Sub(from) > 48*time.Hour {
		kind, form = "day", "2 Jan"
	}
	for i, anchor := range []string{"start", "middle", "end"} {
		at := from.Add(to.Sub(from) * time.Duration(i) / 2).UTC()
		fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="%s" data-%s="%s">%s</text>`, plotWidth*i/2, y, anchor, kind, at.Format(time.RFC3339), at.Format(form))
	}
	b.WriteString("</g>\n")
	return b.String()
}

// band draws a guest's states over time as one bar.
func band(spans []stretch, from, to time.Time) template.HTML {
	var b strings.Builder
	texts := []string{}
	for _, s := range spans {
		texts = append(texts, s.Text)
	}
	fmt.Fprintf(&b, `<svg class="band" viewBox="0 0 300 24" preserveAspectRatio="none" role="img" aria-label="%s">`+"\n", template.HTMLEscapeString(strings.Join(texts[max(0, len(texts)-12):], "; ")))
	for _, s := range spans {
		x, end := xOf(s.From, from, to), xOf(s.To, from, to)
		height := map[tone]int{toneOK: 8, toneNeutral: 3, toneWarning: 16, toneCritical: 24}[s.Tone] // height conveys it without colour
		fmt.Fprintf(&b, `<rect class="%s" x="%.1f" y="%d" width="%.1f" height="%d"><title>%s</title></rect>`+"\n", s.Tone, x, 24-height, max(end-x, 1), height, template.HTMLEscapeString(s.Text))
	}
	b.WriteString(`</svg><div class="hours">`)
	for i := range 5 {
		at := from.Add(to.Sub(from) * time.Duration(i) / 4).UTC()
		fmt.Fprintf(&b, `<span data-time="%s">%s</span>`, at.Format(time.RFC3339), at.Format("15:04"))
	}
	b.WriteString("</div>")
	return template.HTML(b.String())
}
