package main

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

const (
	// helpWidth is fixed, so that help looks the same in a terminal, a pager and a ticket.
	helpWidth = 80
	// maxTermWidth limits the left column of a list. A longer term gets a line of its own.
	maxTermWidth = 30
)

// helpBlock is a part of a help text. Exactly one field is set.
type helpBlock struct {
	paragraph string
	list      []helpItem
	command   string
}

type helpItem struct{ term, text string }

// parseHelp splits a help text into blocks. Line breaks within a paragraph are insignificant. An indented line is a
// list item if two spaces separate a term from its text. Otherwise it continues the item above it or, if there is none,
// is a shell command.
func parseHelp(text string) (blocks []helpBlock) {
	last := &helpBlock{}
	start := func(b helpBlock) {
		blocks = append(blocks, b)
		last = &blocks[len(blocks)-1]
	}
	for raw := range strings.Lines(text) {
		line := strings.TrimSpace(raw)
		indented := raw[0] == ' ' || raw[0] == '\t'
		term, rest, isItem := strings.Cut(line, "  ")
		switch {
		case line == "":
			last = &helpBlock{}
		case !indented && last.paragraph != "":
			last.paragraph += " " + line
		case !indented:
			start(helpBlock{paragraph: line})
		case isItem:
			if last.list == nil {
				start(helpBlock{})
			}
			last.list = append(last.list, helpItem{term, strings.TrimSpace(rest)})
		case last.list != nil:
			last.list[len(last.list)-1].text += " " + line
		default:
			start(helpBlock{command: line})
		}
	}
	return blocks
}

// wrapWords puts as many words on each line as fit in width. It never splits a word.
func wrapWords(words []string, width int) (lines []string) {
	for _, word := range words {
		if n := len(lines) - 1; n >= 0 && utf8.RuneCountInString(lines[n])+1+utf8.RuneCountInString(word) <= width {
			lines[n] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}

// wrapText wraps text that starts in the given column.
func wrapText(text string, column int) string {
	return strings.Join(wrapWords(strings.Fields(text), helpWidth-column), "\n"+strings.Repeat(" ", column))
}

// shellUnit is what stays on one line of a command: a flag with its value, or a word, which may have quoted spaces.
var shellUnit = regexp.MustCompile(`-\S+ (?:"[^"]*"|[^\s"-])(?:"[^"]*"|\S)*|(?:"[^"]*"|\S)+`)

// wrapCommand indents and wraps a command so that it can still be pasted into a shell.
func wrapCommand(command string) string {
	const indent, continued = "  ", " \\\n    "
	if utf8.RuneCountInString(indent+command) <= helpWidth {
		return indent + command
	}
	return indent + strings.Join(wrapWords(shellUnit.FindAllString(command, -1), helpWidth-len(continued)+1), continued)
}

func wrapCommands(commands []string) string {
	var lines []string
	for _, c := range commands {
		lines = append(lines, wrapCommand(c))
	}
	return strings.Join(lines, "\n")
}

// wrapList lays out items in two columns, of which the left is at least width wide.
func wrapList(items []helpItem, width int) string {
	for _, item := range items {
		if n := utf8.RuneCountInString(item.term); n <= maxTermWidth {
			width = max(width, n)
		}
	}
	column := width + 4
	var lines []string
	for _, item := range items {
		gap := "\n" + strings.Repeat(" ", column)
		if n := utf8.RuneCountInString(item.term); n <= width {
			gap = strings.Repeat(" ", width-n+2)
		}
		lines = append(lines, "  "+item.term+gap+wrapText(item.text, column))
	}
	return strings.Join(lines, "\n")
}

func (b helpBlock) wrapped() string {
	switch {
	case b.list != nil:
		return wrapList(b.list, 0)
	case b.command != "":
		return wrapCommand(b.command)
	}
	return wrapText(b.paragraph, 0)
}
