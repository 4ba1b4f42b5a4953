package terminal

import "fmt"

const (
	maxParams     = 16
	maxParamValue = 9999
)

// parser is the state of the control sequence parser (ECMA-48, with VT220 and xterm extensions).
type parser struct {
	state        func(*Screen, rune)
	params       [maxParams]int
	count        int
	mark         rune // private marker, such as "?"
	intermediate rune // an intermediate byte; 0: none
}

// Write processes terminal output. text may end within a control sequence, but not within a character.
func (s *Screen) Write(text string) {
	for _, r := range text {
		if r != 0x1b && r != 'c' {
			s.fresh = false
		}
		switch {
		case r == 0x1b:
			s.parser = parser{state: (*Screen).escape}
		case r == 0x18 || r == 0x1a: // cancel
			s.parser.state = nil
		case s.parser.state != nil:
			s.parser.state(s, r)
		case r < 0x20:
			s.control(r)
		case r >= 0x7f && r < 0xa0:
		default:
			s.fresh = false
			s.put(r)
		}
	}
}

func (s *Screen) control(r rune) {
	switch r {
	case '\b':
		s.moveAbsolute(s.at.row, s.at.col-1)
	case '\t':
		for s.at.col < s.cols-1 {
			if s.at.col++; s.tabs[s.at.col] {
				break
			}
		}
	case '\n', '\v', '\f':
		if s.lineFeed(); !s.seenCR {
			s.at.col = 0
		}
	case '\r':
		s.at.col, s.at.pendingWrap, s.seenCR = 0, false, true
	case 0x0e, 0x0f: // SO, SI
		s.at.shift = b2i(r == 0x0e)
	}
}

// moveAbsolute moves the cursor, ignoring the scroll region.
func (s *Screen) moveAbsolute(row, col int) {
	s.at.row, s.at.col, s.at.pendingWrap = min(max(row, 0), s.rows-1), min(max(col, 0), s.cols-1), false
}

// escape handles the character after ESC.
func (s *Screen) escape(r rune) {
	s.parser.state = nil
	switch r {
	case '[':
		s.parser.state = (*Screen).csi
	case ']', 'P', '_', '^', 'X': // titles and other control strings are ignored
		s.parser.state = func(s *Screen, r rune) {
			if r == '\a' { // or ESC \
				s.parser.state = nil
			}
		}
	case '(', ')':
		s.parser.state = func(s *Screen, set rune) {
			s.parser.state = nil
			s.at.lines[b2i(r == ')')] = set == '0'
		}
	case '#', '%', ' ', '*', '+':
		s.parser.state = func(s *Screen, _ rune) { s.parser.state = nil }
	case '7':
		s.saved[s.bufferIndex()] = s.at
	case '8':
		s.at = s.saved[s.bufferIndex()]
	case 'D':
		s.lineFeed()
	case 'E':
		s.at.col = 0
		s.lineFeed()
	case 'M':
		s.reverseIndex()
	case 'H':
		s.tabs[s.at.col] = true
	case 'c':
		s.reset()
		return
	}
	s.fresh = false
}

func (s *Screen) bufferIndex() int { return b2i(&s.active[0] == &s.alt[0]) }

// csi handles the characters after ESC [.
func (s *Screen) csi(r rune) {
	p := &s.parser
	switch {
	case r >= '0' && r <= '9':
		p.count = max(p.count, 1)
		p.params[p.count-1] = min(p.params[p.count-1]*10+int(r-'0'), maxParamValue)
	case r == ';' || r == ':':
		if p.count = max(p.count, 1) + 1; p.count > maxParams {
			p.count = maxParams
			p.params[maxParams-1] = 0
		}
	case r >= '<' && r <= '?':
		p.mark = r
	case r >= ' ' && r <= '/':
		p.intermediate = r
	case r >= '@' && r <= '~':
		p.state = nil
		if p.intermediate == 0 {
			s.dispatchCSI(r)
		}
	case r < 0x20:
		s.control(r)
	default:
		p.state = nil
	}
}

// dispatchCSI executes a control sequence.
func (s *Screen) dispatchCSI(final rune) {
	p := &s.parser
	switch {
	case p.mark == '?' && (final == 'h' || final == 'l'):
		for _, n := range p.params[:p.count] {
			s.mode(n, final == 'h')
		}
		return
	case p.mark == '>' && final == 'c':
		s.answer("\x1b[>1;10;0c")
		return
	case p.mark == '?' && (final == 'J' || final == 'K'):
	case p.mark != 0:
		return
	}
	n := max(p.params[0], 1) // the repeat count, or the first coordinate
	at, line := &s.at, s.active[s.at.row]
	switch final {
	case 'A', 'B', 'e':
		if final == 'A' {
			n = -n
		}
		row, low, high := at.row, 0, s.rows-1
		if row >= s.top && row < s.end {
			low, high = s.top, s.end-1
		}
		s.moveAbsolute(min(max(row+n, low), high), at.col)
	case 'C', 'a':
		s.moveAbsolute(at.row, at.col+n)
	case 'D':
		s.moveAbsolute(at.row, at.col-n)
	case 'E':
		s.moveAbsolute(at.row+n, 0)
	case 'F':
		s.moveAbsolute(at.row-n, 0)
	case 'G', '`':
		s.moveAbsolute(at.row, n-1)
	case 'd':
		s.move(n-1, at.col)
	case 'H', 'f':
		s.move(n-1, max(p.params[1], 1)-1)
	case 'J':
		s.erase(p.params[0])
	case 'K':
		from, to := at.col, s.cols
		if p.params[0] > 0 {
			from = 0
		}
		if p.params[0] == 1 {
			to = at.col + 1
		}
		s.clear(line[from:to])
	case 'L':
		s.shift(at.row, -n)
	case 'M':
		s.deleteLines(at.row, n)
	case '@':
		n = min(n, s.cols-at.col)
		copy(line[at.col+n:], line[at.col:])
		s.clear(line[at.col : at.col+n])
	case 'P':
		n = min(n, s.cols-at.col)
		copy(line[at.col:], line[at.col+n:])
		s.clear(line[s.cols-n:])
	case 'X':
		s.clear(line[at.col:min(at.col+n, s.cols)])
	case 'S':
		s.scroll(n)
	case 'T':
		s.scroll(-n)
	case 'r':
		top, end := n-1, p.params[1]
		if end == 0 || end > s.rows {
			end = s.rows
		}
		if top < end-1 {
			s.top, s.end = top, end
			s.move(0, 0)
		}
	case 's':
		s.saved[s.bufferIndex()] = *at
	case 'u':
		*at = s.saved[s.bufferIndex()]
	case 'm':
		at.style.render(p.params[:max(p.count, 1)])
	case 'h', 'l':
		if p.params[0] == 4 {
			s.insert = final == 'h'
		}
	case 'g':
		if p.params[0] == 3 {
			clear(s.tabs)
		} else {
			s.tabs[at.col] = false
		}
	case 'c':
		s.answer("\x1b[?62;22c") // a VT220 with colours
	case 'n':
		switch p.params[0] {
		case 5:
			s.answer("\x1b[0n")
		case 6:
			s.answer(fmt.Sprintf("\x1b[%d;%dR", at.row+1-b2i(s.origin)*s.top, at.col+1))
		}
	}
}

// deleteLines deletes lines without adding them to the scrollback.
func (s *Screen) deleteLines(from, n int) {
	gone := len(s.scrollback)
	s.shift(from, n)
	s.scrollback = s.scrollback[:min(gone, len(s.scrollback))]
}

// erase empties a part of the screen.
func (s *Screen) erase(which int) {
	switch which {
	case 0:
		s.clear(s.active[s.at.row][s.at.col:])
		for _, l := range s.active[s.at.row+1:] {
			s.clear(l)
		}
	case 1:
		s.clear(s.active[s.at.row][:s.at.col+1])
		for _, l := range s.active[:s.at.row] {
			s.clear(l)
		}
	case 2:
		for _, l := range s.active {
			s.clear(l)
		}
	}
}

func (s *Screen) mode(n int, on bool) {
	switch n {
	case 1:
		s.arrows = on
	case 6:
		s.origin = on
		s.move(0, 0)
	case 7:
		s.noWrap = !on
	case 25:
		s.hidden = !on
	case 47, 1047:
		s.switchBuffer(on, false)
	case 1049:
		s.switchBuffer(on, true)
	case 2004:
		s.paste = on
	}
}

// maxReplyBytes limits the unread replies, because a guest may send queries without end.
const maxReplyBytes = 256

func (s *Screen) answer(text string) {
	if len(s.reply)+len(text) <= maxReplyBytes {
		s.reply = append(s.reply, text...)
	}
}
