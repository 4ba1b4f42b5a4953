// Package terminal is the screen of a terminal, as far as programs on a Linux console use one: text, colours, the cursor, and a second screen for
// programs that fill it. It does no I/O.
//
// What is written to it comes from a guest, which nobody trusts. It costs at most the memory of the screen and of the lines that wait to be taken,
// and it comes out as text with a style, never as markup.
package terminal

import (
	"slices"
	"unicode"
)

// waiting is how many lines that have left the screen wait to be taken. Of more, the newest remain.
const waiting = 2000

// cell is one place on the screen.
type cell struct {
	r     rune // 0: empty, or the right half of a wide character
	mark  rune // that is combined with r
	style style
}

type cursor struct {
	row, col int
	wraps    bool // a character stands in the last column: the next one begins a line
	style    style
	lines    [2]bool // G0 and G1 are the characters that lines are drawn with
	shift    int     // which of them is used
}

// Screen is what a terminal shows.
type Screen struct {
	cols, rows int
	main, alt  [][]cell
	now        [][]cell // one of them
	at         cursor
	saved      [2]cursor // of main and alt
	top, end   int       // the lines that scroll
	tabs       []bool
	parser     parser
	gone       []Line
	reply      []byte

	fresh  bool // nothing was written since the last reset
	second bool // alt was used since then

	returns bool // the guest ends lines with a carriage return, too: else each begins at the left

	insert, origin, noWrap, hidden, arrows, paste bool
}

// New makes an empty screen.
func New(cols, rows int) *Screen {
	s := &Screen{cols: max(2, cols), rows: max(2, rows)}
	s.reset()
	return s
}

func (s *Screen) reset() {
	if s.fresh { // a guest may write it again and again
		return
	}
	was := *s
	*s = Screen{cols: was.cols, rows: was.rows, end: was.rows, gone: was.gone, reply: was.reply, returns: was.returns, fresh: true}
	s.main, s.alt, s.tabs = was.main, was.alt, was.tabs
	if s.main == nil {
		s.main, s.alt, s.tabs = s.blank(), s.blank(), make([]bool, s.cols)
	}
	wipe(s.main)
	if was.second {
		wipe(s.alt)
	}
	s.now = s.main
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
	case unicode.In(r, unicode.Cf, unicode.Zl, unicode.Zp): // it would change how the text around it is read
		return
	case unicode.In(r, unicode.Mn, unicode.Me): // it stands on the one before
		if col := s.at.col - b2i(!s.at.wraps); col >= 0 {
			s.now[s.at.row][col].mark = r
		}
		return
	}
	if s.at.lines[s.at.shift] && r >= '_' && r <= '~' {
		r = drawn[r-'_']
	}
	width := 1 + b2i(isWide(r))
	if s.at.wraps && !s.noWrap || s.at.col+width > s.cols {
		s.at.col = 0
		s.feed()
	}
	s.at.wraps = false
	line := s.now[s.at.row]
	if s.insert {
		copy(line[min(s.at.col+width, s.cols):], line[s.at.col:])
	}
	if s.at.col > 0 && line[s.at.col].r == 0 && isWide(line[s.at.col-1].r) { // half of it is no character
		line[s.at.col-1].r = 0
	}
	line[s.at.col] = cell{r: r, style: s.at.style}
	if width == 2 {
		line[s.at.col+1] = cell{style: s.at.style}
	}
	if s.at.col += width; s.at.col >= s.cols {
		s.at.col, s.at.wraps = s.cols-1, true
	}
}

// feed moves the cursor down, and the text up where there is no line left.
func (s *Screen) feed() {
	s.at.wraps = false
	switch {
	case s.at.row == s.end-1:
		s.scroll(1)
	case s.at.row < s.rows-1:
		s.at.row++
	}
}

// back moves the cursor up, and the text down where there is no line left.
func (s *Screen) back() {
	s.at.wraps = false
	switch {
	case s.at.row == s.top:
		s.scroll(-1)
	case s.at.row > 0:
		s.at.row--
	}
}

// scroll moves the lines that scroll up by n, or down.
func (s *Screen) scroll(n int) { s.shift(s.top, n) }

// shift takes n lines out at a line, and puts empty ones in at the end of those that scroll; below 0 the other way round.
func (s *Screen) shift(from, n int) {
	if from < s.top || from >= s.end {
		return
	}
	region := s.now[from:s.end]
	n = min(max(n, -len(region)), len(region))
	if n > 0 {
		if from == 0 && &s.now[0] == &s.main[0] {
			for _, l := range region[:n] {
				s.gone = append(s.gone, runs(l, -1))
			}
			if len(s.gone) > 2*waiting {
				s.gone = slices.Clone(s.gone[len(s.gone)-waiting:])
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

// clear empties cells, which keep the background that is set.
func (s *Screen) clear(cells []cell) {
	for i := range cells {
		cells[i] = cell{style: style{bg: s.at.style.bg}}
	}
}

// move puts the cursor somewhere, counted from 0.
func (s *Screen) move(row, col int) {
	low, high := 0, s.rows-1
	if s.origin {
		low, high = s.top, s.end-1
		row += s.top
	}
	s.at.row, s.at.col, s.at.wraps = min(max(row, low), high), min(max(col, 0), s.cols-1), false
}

// turn changes to the second screen or back. clean empties the second one, and remembers the cursor.
func (s *Screen) turn(second, clean bool) {
	if second == (&s.now[0] == &s.alt[0]) {
		return
	}
	if second {
		if clean {
			s.saved[0] = s.at
			if s.second {
				wipe(s.alt)
			}
		}
		s.second = true
		s.now = s.alt
		return
	}
	s.now = s.main
	if clean {
		s.at = s.saved[0]
	}
}

// isWide says whether a character takes two places: those of East Asia, and pictures.
func isWide(r rune) bool {
	return r >= 0x1100 && (r <= 0x115f || r >= 0x2e80 && r <= 0xa4cf && r != 0x303f || r >= 0xac00 && r <= 0xd7a3 || r >= 0xf900 && r <= 0xfaff ||
		r >= 0xfe30 && r <= 0xfe6f || r >= 0xff00 && r <= 0xff60 || r >= 0xffe0 && r <= 0xffe6 || r >= 0x1f300 && r <= 0x1f64f || r >= 0x1f900 && r <= 0x1f9ff || r >= 0x20000 && r <= 0x3fffd)
}

// drawn are the characters with which a VT100 draws lines, from "_" to "~".
var drawn = []rune(" ◆▒␉␌␍␊°±␤␋┘┐┌└┼⎺⎻─⎼⎽├┤┴┬│≤≥π≠£·")

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Lines are what the screen shows, from the top.
func (s *Screen) Lines() []Line {
	all := make([]Line, s.rows)
	for i, l := range s.now {
		at := -1
		if i == s.at.row && !s.hidden {
			at = s.at.col
		}
		all[i] = runs(l, at)
	}
	return all
}

// Gone are the lines that have left the screen at its top since the last call.
func (s *Screen) Gone() []Line {
	gone := s.gone
	s.gone = nil
	return gone[max(0, len(gone)-waiting):]
}

// Reply is what the terminal answers to questions of the program since the last call, as if it were typed.
func (s *Screen) Reply() string {
	reply := s.reply
	s.reply = nil
	return string(reply)
}

// Keys says what the program wants of keys: arrows as applications have them, and pasted text between marks.
func (s *Screen) Keys() (arrows, paste bool) { return s.arrows, s.paste }
