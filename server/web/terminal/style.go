package terminal

import (
	"math"
	"strconv"
	"strings"
)

// Line is a line of text as styled runs, without trailing blanks.
type Line []Run

// Run is text of one style. Style is a list of CSS classes: f0 to f15 for the foreground, b0 to b15 for the background,
// and bold, under and cursor.
type Run struct {
	Style string `json:"s,omitempty"`
	Text  string `json:"t"`
}

// style is a character's attributes. Colours are stored as their number plus one; 0 is the default.
type style struct {
	fg, bg               uint8
	bold, under, reverse bool
}

// The colours, as in style.css. The last of each is the default.
var (
	foregrounds = [17]int{0x000000, 0xff7b72, 0x56d364, 0xe3b341, 0x79c0ff, 0xd2a8ff, 0x56d4dd, 0xc9d1d9, 0x9aa5b0, 0xffa198, 0x7ee787, 0xf2cc60, 0xa5d6ff, 0xe2c5ff, 0xb3f0ff, 0xffffff, 0xeceff2}
	backgrounds = [17]int{0x000000, 0x8b1a13, 0x1a5e2a, 0x6b4a00, 0x0b3d91, 0x5b2a86, 0x0b5c63, 0xc9d1d9, 0x57606a, 0xb3261e, 0x1b6e3c, 0x8a5000, 0x0b5cad, 0x7b3fb0, 0x0c6670, 0xffffff, 0x111417}
)

const defaultColour = 16

// readable is true for each foreground and background with enough contrast.
var readable = func() (all [17][17]bool) {
	for fg := range foregrounds {
		for bg := range backgrounds {
			all[fg][bg] = contrast(foregrounds[fg], backgrounds[bg]) >= 4.5
		}
	}
	return all
}()

// classes returns the style's CSS classes. It replaces a foreground that would be unreadable on its background.
func (s style) classes(cursor bool) string {
	fg, bg := int(s.fg)-1, int(s.bg)-1
	if fg < 0 {
		fg = defaultColour
	}
	if bg < 0 {
		bg = defaultColour
	}
	if s.reverse != cursor { // the cursor inverts the cell
		switch {
		case fg == defaultColour && bg == defaultColour:
			fg, bg = 0, 7
		case fg == defaultColour:
			fg, bg = bg, 7
		case bg == defaultColour:
			fg, bg = 0, fg
		default:
			fg, bg = bg, fg
		}
	}
	if !readable[fg][bg] {
		if fg = 15; !readable[fg][bg] {
			fg = 0
		}
	}
	var all []string
	if fg != defaultColour {
		all = append(all, "f"+strconv.Itoa(fg))
	}
	if bg != defaultColour {
		all = append(all, "b"+strconv.Itoa(bg))
	}
	if s.bold {
		all = append(all, "bold")
	}
	if s.under {
		all = append(all, "under")
	}
	if cursor {
		all = append(all, "cursor")
	}
	return strings.Join(all, " ")
}

// contrast returns the contrast ratio as defined by WCAG 2.2.
func contrast(a, b int) float64 {
	x, y := luminance(a), luminance(b)
	return (max(x, y) + 0.05) / (min(x, y) + 0.05)
}

func luminance(rgb int) float64 {
	part := func(shift int) float64 {
		c := float64(rgb>>shift&0xff) / 255
		if c <= 0.04045 {
			return c / 12.92
		}
		return math.Pow((c+0.055)/1.055, 2.4)
	}
	return 0.2126*part(16) + 0.7152*part(8) + 0.0722*part(0)
}

// runs converts a row of cells to a Line. cursor is the cursor's column, or -1.
func runs(cells []cell, cursor int) Line {
	last := len(cells)
	for last > 0 && last-1 != cursor && (cells[last-1].r == 0 || cells[last-1].r == ' ') && cells[last-1].style.bg == 0 && !cells[last-1].style.reverse && !cells[last-1].style.under {
		last--
	}
	line, text := Line{}, strings.Builder{}
	var now style
	begun, marked := false, false
	end := func() {
		if text.Len() > 0 {
			line = append(line, Run{now.classes(marked), text.String()})
			text.Reset()
		}
	}
	for i := 0; i < last; i++ {
		c := cells[i]
		if !begun || c.style != now || marked != (i == cursor) {
			end()
			begun, now, marked = true, c.style, i == cursor
		}
		if c.r == 0 {
			c.r = ' '
		}
		text.WriteRune(c.r)
		if c.mark != 0 {
			text.WriteRune(c.mark)
		}
		if isWide(c.r) && i+1 < last && cells[i+1].r == 0 {
			i++
		}
	}
	end()
	return line
}

// render applies an SGR sequence.
func (s *style) render(p []int) {
	for i := 0; i < len(p); i++ {
		switch n := p[i]; {
		case n == 0:
			*s = style{}
		case n == 1:
			s.bold = true
		case n == 4:
			s.under = true
		case n == 7:
			s.reverse = true
		case n == 22:
			s.bold = false
		case n == 24:
			s.under = false
		case n == 27:
			s.reverse = false
		case n >= 30 && n <= 37:
			s.fg = uint8(n - 29)
		case n >= 40 && n <= 47:
			s.bg = uint8(n - 39)
		case n >= 90 && n <= 97:
			s.fg = uint8(n - 81)
		case n >= 100 && n <= 107:
			s.bg = uint8(n - 91)
		case n == 39:
			s.fg = 0
		case n == 49:
			s.bg = 0
		case n == 38 || n == 48:
			colour, used := extendedColour(p[i+1:])
			if i += used; used == 0 {
				return
			}
			if n == 38 {
				s.fg = colour
			} else {
				s.bg = colour
			}
		}
	}
}

// extendedColour returns the nearest of the 16 colours to a 256-colour or RGB value, and the number of parameters
// consumed.
func extendedColour(p []int) (colour uint8, used int) {
	switch {
	case len(p) >= 2 && p[0] == 5:
		n := min(p[1], 255)
		if n < 16 {
			return uint8(n + 1), 2
		}
		if n >= 232 {
			grey := 8 + 10*(n-232)
			return nearest(grey, grey, grey), 2
		}
		n -= 16
		return nearest(n/36*51, n/6%6*51, n%6*51), 2
	case len(p) >= 4 && p[0] == 2:
		return nearest(min(p[1], 255), min(p[2], 255), min(p[3], 255)), 4
	}
	return 0, 0
}

func nearest(r, g, b int) uint8 {
	high, low := max(r, g, b), min(r, g, b)
	if high-low < 40 { // grey
		switch {
		case high < 50:
			return 1
		case high < 130:
			return 9
		case high < 225:
			return 8
		}
		return 16
	}
	middle := (high + low) / 2
	n := b2i(r > middle) + 2*b2i(g > middle) + 4*b2i(b > middle)
	return uint8(1 + n + 8*b2i(high > 200))
}
