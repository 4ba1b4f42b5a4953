// Package terminal emulates as much of a terminal as programs on a Linux console use: text, colours, the cursor, and
// the alternate screen. It does no I/O.
//
// Its input comes from an untrusted guest. Memory use is bounded by the screen and the unread scrollback, and the
// output is styled text, never markup.
package terminal

import (
	"slices"
	"unicode"
)

// maxScrollback is how many scrolled-off lines are kept until they are read. The oldest are dropped.
const maxScrollback = 2000

// cell is one character position.
type cell struct {
	r     rune // 0: empty, or the right half of a wide character
	mark  rune // combining character
	style style
}

type cursor struct {
	row, col    int
	pendingWrap bool // the last column is written; the next character wraps
	style       style
	lines       [2]bool // whether G0 and G1 are the line-drawing set
	shift       int     // the active set, G0 or G1
}

// Screen is what a terminal shows.
type Screen struct {
	cols, rows int
	main, alt  [][]cell
	active     [][]cell // main or alt
	at         cursor
	saved      [2]cursor // of main and alt
	top, end   int       // the scroll region
	tabs       []bool
	parser     parser
	scrollback []Line
	reply      []byte

	fresh   bool // nothing was written since the last reset
	altUsed bool // alt was used since the last reset

	seenCR bool // the guest has sent CR; until then LF implies CR

	insert, origin, noWrap, hidden, arrows, paste bool
}

// New returns an empty screen.
func New(cols, rows int) *Screen {
	s := &Screen{cols: max(2, cols), rows: max(2, rows)}
	s.reset()
	return s
}

func (s *Screen) reset() {
	if s.fresh { // a guest may send resets in a loop
		return
	}
	was := *s
	*s = Screen{cols: was.cols, rows: was.rows, end: was.rows, scrollback: was.scrollback, reply: was.reply, seenCR: was.seenCR, fresh: true}
	s.main, s.alt, s.tabs = was.main, was.alt, was.tabs
	if s.main == nil {
		s.main, s.alt, s.tabs = s.blank(), s.blank(), make([]bool, s.cols)
	}
	wipe(s.main)
	if was.altUsed {
		wipe(s.alt)
	}
	s.active = s.main
	clear(s.tabs)
	for i := 8; i < s.cols; i += 8 {
		s.tabs[i] = true
	}
}

func wipe(lines [][]cell) {
	for _, l := range lines {
		clear(l)
	}
}

func (s *Screen) blank() [][]cell {
	lines := make([][]cell, s.rows)
	for i := range lines {
		lines[i] = make([]cell, s.cols)
	}
	return lines
}

// put writes a character at the cursor.
func (s *Screen) put(r rune) {
	switch {
	case r < 0x300:
	case unicode.In(r, unicode.Cf, unicode.Zl, unicode.Zp): // format characters would affect the surrounding text
		return
	case unicode.In(r, unicode.Mn, unicode.Me): // combines with the previous character
		if col := s.at.col - b2i(!s.at.pendingWrap); col >= 0 {
			s.active[s.at.row][col].mark = r
		}
		return
	}
	if s.at.lines[s.at.shift] && r >= '_' && r <= '~' {
		r = lineDrawing[r-'_']
	}
	width := 1 + b2i(isWide(r))
	if s.at.pendingWrap && !s.noWrap || s.at.col+width > s.cols {
		s.at.col = 0
		s.lineFeed()
	}
	s.at.pendingWrap = false
	line := s.active[s.at.row]
	if s.insert {
		copy(line[min(s.at.col+width, s.cols):], line[s.at.col:])
	}
	if s.at.col > 0 && line[s.at.col].r == 0 && isWide(line[s.at.col-1].r) { // the right half of a wide character is overwritten
		line[s.at.col-1].r = 0
	}
	line[s.at.col] = cell{r: r, style: s.at.style}
	if width == 2 {
		line[s.at.col+1] = cell{style: s.at.style}
	}
	if s.at.col += width; s.at.col >= s.cols {
		s.at.col, s.at.pendingWrap = s.cols-1, true
	}
}

// lineFeed moves the cursor down, scrolling at the bottom of the region.
func (s *Screen) lineFeed() {
	s.at.pendingWrap = false
	switch {
	case s.at.row == s.end-1:
		s.scroll(1)
	case s.at.row < s.rows-1:
		s.at.row++
	}
}

// reverseIndex moves the cursor up, scrolling at the top of the region.
func (s *Screen) reverseIndex() {
	s.at.pendingWrap = false
	switch {
	case s.at.row == s.top:
		s.scroll(-1)
	case s.at.row > 0:
		s.at.row--
	}
}

// scroll scrolls the region up by n lines, or down if n is negative.
func (s *Screen) scroll(n int) { s.shift(s.top, n) }

// shift deletes n lines at row from and appends blank ones to the scroll region. A negative n inserts lines instead.
func (s *Screen) shift(from, n int) {
	if from < s.top || from >= s.end {
		return
	}
	region := s.active[from:s.end]
	n = min(max(n, -len(region)), len(region))
	if n > 0 {
		if from == 0 && &s.active[0] == &s.main[0] {
			for _, l := range region[:n] {
				s.scrollback = append(s.scrollback, runs(l, -1))
			}
			if len(s.scrollback) > 2*maxScrollback {
				s.scrollback = slices.Clone(s.scrollback[len(s.scrollback)-maxScrollback:])
			}
		}
		rotate(region, n)
		for _, l := range region[len(region)-n:] {
			s.clear(l)
		}
		return
	}
	rotate(region, len(region)+n)
	for _, l := range region[:-n] {
		s.clear(l)
	}
}

func rotate(lines [][]cell, n int) {
	first := slices.Clone(lines[:n])
	copy(lines[copy(lines, lines[n:]):], first)
}

// clear erases cells with the current background colour.
func (s *Screen) clear(cells []cell) {
	for i := range cells {
		cells[i] = cell{style: style{bg: s.at.style.bg}}
	}
}

// move sets the cursor's zero-based position, honouring origin mode.
func (s *Screen) move(row, col int) {
	low, high := 0, s.rows-1
	if s.origin {
		low, high = s.top, s.end-1
		row += s.top
	}
	s.at.row, s.at.col, s.at.pendingWrap = min(max(row, low), high), min(max(col, 0), s.cols-1), false
}

// switchBuffer switches to the alternate screen or back. With clean, entering clears it and saves the cursor, and
// leaving restores the cursor.
func (s *Screen) switchBuffer(second, clean bool) {
	if second == (&s.active[0] == &s.alt[0]) {
		return
	}
	if second {
		if clean {
			s.saved[0] = s.at
			if s.altUsed {
				wipe(s.alt)
			}
		}
		s.altUsed = true
		s.active = s.alt
		return
	}
	s.active = s.main
	if clean {
		s.at = s.saved[0]
	}
}

// isWide reports whether a character takes two cells: East Asian characters and emoji.
func isWide(r rune) bool {
	return r >= 0x1100 && (r <= 0x115f || r >= 0x2e80 && r <= 0xa4cf && r != 0x303f || r >= 0xac00 && r <= 0xd7a3 || r >= 0xf900 && r <= 0xfaff ||
		r >= 0xfe30 && r <= 0xfe6f || r >= 0xff00 && r <= 0xff60 || r >= 0xffe0 && r <= 0xffe6 || r >= 0x1f300 && r <= 0x1f64f || r >= 0x1f900 && r <= 0x1f9ff || r >= 0x20000 && r <= 0x3fffd)
}

// lineDrawing is the VT100 line-drawing set, from "_" to "~".
var lineDrawing = []rune(" ◆▒␉␌␍␊°±␤␋┘┐┌└┼⎺⎻─⎼⎽├┤┴┬│≤≥π≠£·")

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Lines returns the visible lines, from the top.
func (s *Screen) Lines() []Line {
	all := make([]Line, s.rows)
	for i, l := range s.active {
		at := -1
		if i == s.at.row && !s.hidden {
			at = s.at.col
		}
		all[i] = runs(l, at)
	}
	return all
}

// Gone returns the lines that have scrolled off the top since the last call.
func (s *Screen) Gone() []Line {
	gone := s.scrollback
	s.scrollback = nil
	return gone[max(0, len(gone)-maxScrollback):]
}

// Reply returns the terminal's replies to queries since the last call, to be sent as input.
func (s *Screen) Reply() string {
	reply := s.reply
	s.reply = nil
	return string(reply)
}

// Keys reports whether application cursor keys and bracketed paste are enabled.
func (s *Screen) Keys() (arrows, paste bool) { return s.arrows, s.paste }
