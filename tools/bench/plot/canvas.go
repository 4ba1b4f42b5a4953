package plot

import (
	"encoding/xml"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	width       = 760
	margin      = 20
	titleHeight = 44
	lineHeight  = 20
	// letterWidth is the mean width of a letter. Text cannot be measured, because the reader's system picks the font.
	letterWidth = 7.1
)

// style defines the colours. The series differ in lightness too, so colour-blind readers can distinguish them.
const style = `
text{font:13px system-ui,"Segoe UI",Helvetica,Arial,sans-serif;fill:#1f2328}
.title{font-size:15px;font-weight:600}.quiet{fill:#59636e}
.ground{fill:#ffffff}.grid{stroke:#d1d9e0;stroke-width:1}.mark{stroke:#1f2328;stroke-width:2}
.s0{fill:#1f77b4}.s1{fill:#e8912d}.s2{fill:#3a9b5c}.s3{fill:#b04a8b}.s4{fill:#8c959f}
.l0{stroke:#1f77b4}.l1{stroke:#e8912d}.l2{stroke:#3a9b5c}.l3{stroke:#b04a8b}.l4{stroke:#8c959f}
polyline{fill:none;stroke-width:2.5}
@media (prefers-color-scheme:dark){
text{fill:#e6edf3}.quiet{fill:#9198a1}.ground{fill:#0d1117}.grid{stroke:#3d444d}.mark{stroke:#e6edf3}
.s0{fill:#58a6e8}.s1{fill:#f0a95a}.s2{fill:#57ba7b}.s3{fill:#d97fb8}.s4{fill:#7d8590}
.l0{stroke:#58a6e8}.l1{stroke:#f0a95a}.l2{stroke:#57ba7b}.l3{stroke:#d97fb8}.l4{stroke:#7d8590}
}
`

// colours is the number of distinct series colours.
const colours = 5

// canvas accumulates an SVG document.
type canvas struct{ strings.Builder }

// newCanvas starts an SVG document with the given height and title.
func newCanvas(height float64, title string) *canvas {
	c := &canvas{}
	fmt.Fprintf(c, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %s" width="%d" height="%s" role="img">`, width, formatCoord(height), width, formatCoord(height))
	fmt.Fprintf(c, "<title>%s</title><style>%s</style>\n", escape(title), style)
	fmt.Fprintf(c, `<rect class="ground" width="%d" height="%s" rx="6"/>`+"\n", width, formatCoord(height))
	c.text(margin, margin+12, "start", "title", title)
	return c
}

func (c *canvas) text(x, y float64, anchor, class, s string) {
	fmt.Fprintf(c, `<text x="%s" y="%s" text-anchor="%s" class="%s">%s</text>`+"\n", formatCoord(x), formatCoord(y), anchor, class, escape(s))
}

func (c *canvas) line(class string, x1, y1, x2, y2 float64) {
	fmt.Fprintf(c, `<line class="%s" x1="%s" y1="%s" x2="%s" y2="%s"/>`+"\n", class, formatCoord(x1), formatCoord(y1), formatCoord(x2), formatCoord(y2))
}

func (c *canvas) rect(class string, x, y, w, h float64) {
	fmt.Fprintf(c, `<rect class="%s" x="%s" y="%s" width="%s" height="%s"/>`+"\n", class, formatCoord(x), formatCoord(y), formatCoord(w), formatCoord(h))
}

// legend draws the names of the series on one line at height y.
func (c *canvas) legend(y float64, series []string) {
	x := float64(margin)
	for i, name := range series {
		c.rect(fmt.Sprintf("s%d", i%colours), x, y-10, 11, 11)
		c.text(x+17, y, "start", "", name)
		x += 17 + textWidth(name) + 18
	}
}

func (c *canvas) writeTo(w io.Writer) error {
	_, err := io.WriteString(w, c.String()+"</svg>\n")
	return err
}

func textWidth(s string) float64 { return letterWidth * float64(utf8.RuneCountInString(s)) }

func escape(s string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(s)) // writes to a Builder cannot fail
	return b.String()
}

// formatCoord formats a coordinate with at most one decimal; more would be invisible.
func formatCoord(v float64) string { return strconv.FormatFloat(math.Round(v*10)/10, 'f', -1, 64) }

// ticks returns about wanted round values, from 0 to at least largest.
func ticks(largest float64, wanted int) []float64 {
	if !(largest > 0) || math.IsInf(largest, 0) {
		largest = 1
	}
	step := math.Pow(10, math.Floor(math.Log10(largest/float64(wanted))))
	for _, f := range []float64{1, 2, 5, 10} {
		if f*step*float64(wanted) >= largest {
			step *= f
			break
		}
	}
	var all []float64
	for i := 0; ; i++ {
		v := float64(i) * step
		all = append(all, v)
		if v >= largest*(1-1e-9) {
			return all
		}
	}
}

// Number formats v with thousands separators, and with three significant digits if it is below 100.
func Number(v float64) string {
	digits := 0
	if a := math.Abs(v); a != 0 && a < 100 {
		digits = max(2-int(math.Floor(math.Log10(a))), 0)
	}
	scale := math.Pow(10, float64(digits))
	s := strconv.FormatFloat(math.Round(v*scale)/scale, 'f', -1, 64)
	whole, rest, _ := strings.Cut(s, ".")
	sign := strings.HasPrefix(whole, "-")
	whole = strings.TrimPrefix(whole, "-")
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if rest != "" {
		whole += "." + rest
	}
	if sign {
		whole = "-" + whole
	}
	return whole
}
