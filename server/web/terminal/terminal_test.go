package terminal

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// text is what a screen of 10 by 4 shows, with styles in braces.
func text(lines []Line) string {
	var all []string
	for _, l := range lines {
		t := ""
		for _, r := range l {
			if r.Style != "" {
				t += "{" + r.Style + ":" + r.Text + "}"
			} else {
				t += r.Text
			}
		}
		all = append(all, t)
	}
	return strings.TrimRight(strings.Join(all, "|"), "|")
}

func TestScreen(t *testing.T) {
	const off = "\x1b[?25l" // the cursor
	for _, c := range []struct{ name, written, want string }{
		{"lines of a guest without returns", off + "a\nb", "a|b"},
		{"lines", "a\r\nb\nc", "a|b| c{f0 b7 cursor: }"},
		{"the cursor", "ab", "ab{f0 b7 cursor: }"},
		{"the last column", off + "0123456789\r\nx", "0123456789|x"},
		{"a long line", off + "0123456789ab", "0123456789|ab"},
		{"no wrapping", off + "\x1b[?7l0123456789ab", "012345678b"},
		{"tabs", off + "a\tb\tc", "a       bc"},
		{"going back", off + "abc\b\bX", "aXc"},
		{"progress", off + " 10%\r 50%\r100%", "100%"},
		{"scrolling", off + "1\r\n2\r\n3\r\n4\r\n5", "2|3|4|5"},
		{"places", off + "\x1b[2;3Hx\x1b[Hy\x1b[99;99Hz", "y|  x||         z"},
		{"moves", off + "\x1b[2;2Ha\x1b[Ab\x1b[2Dc\x1b[Bd\x1b[5Ge", " cb| ad e"},
		{"erasing a line", off + "abcdef\x1b[4G\x1b[K\r\nabcdef\x1b[3G\x1b[1K", "abc|   def"},
		{"erasing the screen", off + "a\r\nb\r\nc\x1b[2;1H\x1b[J\x1b[Hx\x1b[2J", ""},
		{"characters in and out", off + "abcdef\x1b[2G\x1b[2@\x1b[5G\x1b[P\x1b[X", "a  b ef"},
		{"insertion", off + "abc\r\x1b[4hX\x1b[4lY", "XYbc"},
		{"lines in and out", off + "1\r\n2\r\n3\r\n4\x1b[2;1H\x1b[L\x1b[4;1H\x1b[M", "1||2"},
		{"a part that scrolls", off + "1\r\n2\r\n3\r\n4\x1b[2;3r\x1b[3;1H\n5", "1|3|5|4"},
		{"the other way", off + "1\r\n2\r\n3\r\n4\x1b[H\x1bM0", "0|1|2|3"},
		{"colours", off + "\x1b[31mr\x1b[1;42mg\x1b[0mn", "{f1:r}{f15 b2 bold:g}n"},
		{"more colours", off + "\x1b[38;5;196mr\x1b[38;2;0;0;255mb\x1b[39;48;5;4mx", "{f9:r}{f12:b}{b4:x}"},
		{"turned", off + "\x1b[7mx\x1b[27my", "{f0 b7:x}y"},
		{"unreadable", off + "\x1b[30mx\x1b[37;47my", "{f15:x}{f0 b7:y}"},
		{"a second screen", off + "shell\x1b[?1049h\x1b[Hvi\x1b[?1049l$", "shell$"},
		{"within it", off + "shell\x1b[?1049h\x1b[Hvi", "vi"},
		{"drawn lines", off + "\x1b(0lqk\x1b(Bq\x0e\x1b)0x\x0fx", "┌─┐q│x"},
		{"a title", off + "\x1b]0;title\x07$ \x1b]2;x\x1b\\ls", "$ ls"},
		{"a text for the terminal", off + "\x1bPq#0;2\x1b\\x", "x"},
		{"unknown sequences", off + "\x1b[?2026h\x1b[>4;1m\x1b[1 qx\x1b[!p\x1b%Gy", "xy"},
		{"wide characters", off + "日本x", "日本x"},
		{"half a wide character", off + "日\bx", " x"},
		{"marks", off + "e\u0301x", "e\u0301x"},
		{"no turning of text", off + "a\u202eb\u2028c", "abc"},
		{"markup stays text", off + "<b>&", "<b>&"},
		{"endless numbers", off + "\x1b[" + strings.Repeat("9", 50) + strings.Repeat(";1", 50) + "mx", "{bold:x}"},
		{"a start anew", off + "x\x1bc" + off + "y", "y"},
	} {
		whole, pieces := New(10, 4), New(10, 4)
		whole.Write(c.written)
		if got := text(whole.Lines()); got != c.want {
			t.Errorf("%s: %q, wanted %q", c.name, got, c.want)
		}
		for _, r := range c.written { // it comes in pieces
			pieces.Write(string(r))
		}
		if got := text(pieces.Lines()); got != c.want {
			t.Errorf("%s, in pieces: %q, wanted %q", c.name, got, c.want)
		}
	}
}

func TestWhatLeavesTheScreen(t *testing.T) {
	s := New(10, 4)
	s.Write("1\r\n2\r\n3\r\n4\r\n5\r\n\x1b[31m6")
	if got := text(s.Gone()); got != "1|2" {
		t.Errorf("%q", got)
	}
	s.Write("\x1b[2;1H\x1b[M\x1b[?1049h" + strings.Repeat("x\r\n", 9) + "\x1b[?1049l") // nothing of that has been read and is over
	if got := s.Gone(); len(got) != 0 {
		t.Errorf("%q", text(got))
	}
	s.Write(strings.Repeat("y\r\n", 5*maxScrollback))
	if got := s.Gone(); len(got) != maxScrollback {
		t.Errorf("%d lines wait", len(got))
	}
}

func TestQuestions(t *testing.T) {
	s := New(80, 24)
	s.Write("\x1b[5;7H\x1b[6n\x1b[5n\x1b[c\x1b[999;999H\x1b[6n")
	if got := s.Reply(); got != "\x1b[5;7R\x1b[0n\x1b[?62;22c\x1b[24;80R" {
		t.Errorf("%q", got)
	}
	s.Write(strings.Repeat("\x1b[6n", 1000))
	if got := s.Reply(); len(got) > maxReplyBytes || s.Reply() != "" {
		t.Errorf("%d bytes", len(got))
	}
	s.Write("\x1b[?1h\x1b[?2004h")
	if arrows, paste := s.Keys(); !arrows || !paste {
		t.Error("it does not report the key modes that the application has set")
	}
}

// Whatever colours a guest chooses, its text can be read. The page has the same colours.
func TestColours(t *testing.T) {
	css, err := os.ReadFile("../assets/terminal.css")
	if err != nil {
		t.Fatal(err)
	}
	for i := range defaultColour {
		for _, rule := range []string{fmt.Sprintf(".f%d { color: #%06x }", i, foregrounds[i]), fmt.Sprintf(".b%d { background: #%06x }", i, backgrounds[i])} {
			if !strings.Contains(string(css), rule) {
				t.Errorf("terminal.css has no %s", rule)
			}
		}
	}
	for fg := range uint8(17) {
		for bg := range uint8(17) {
			for _, turned := range []bool{false, true} {
				f, b := defaultColour, defaultColour
				for class := range strings.FieldsSeq(style{fg: fg, bg: bg, reverse: turned}.classes(false)) {
					_, _ = fmt.Sscanf(class, "f%d", &f)
					_, _ = fmt.Sscanf(class, "b%d", &b)
				}
				if c := contrast(foregrounds[f], backgrounds[b]); c < 4.5 {
					t.Errorf("%d on %d, turned %t: a contrast of %.1f", fg, bg, turned, c)
				}
			}
		}
	}
}

// A guest may write what it wants.
func FuzzScreen(f *testing.F) {
	for _, seed := range []string{"\x1b[2;3r\x1b[?6h\x1b[9999L\x1b[0;0H日", "\x1b[?1049h\x1b[99X\x1b[99P\x1b[99@\x1b8", "\x1b[4h日日日日日日\b\x1b[M\x1bM"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, written string) {
		s := New(7, 3)
		s.Write(written)
		if lines := s.Lines(); len(lines) != 3 {
			t.Fatal(len(lines))
		}
		for _, l := range append(s.Lines(), s.Gone()...) {
			for _, r := range l {
				if strings.ContainsAny(r.Text, "\x1b\r\n\x00") || strings.ContainsAny(r.Style, "<>\"'&") {
					t.Errorf("%+v", r)
				}
			}
		}
	})
}

// What an open page costs when it begins: the newest part of a console is written anew.
func BenchmarkWrite(b *testing.B) {
	text := strings.Repeat("[    1.204211] \x1b[1;32mEXT4-fs\x1b[0m (vda1): mounted filesystem\r\n", 1000)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		New(80, 24).Write(text)
	}
}
