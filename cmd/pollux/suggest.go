package main

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/internal/textsearch"
)

const (
	maxSuggestions = 3
	// maxWordBytes bounds the work that grows faster than the input. No name of a command, flag, guest or member is longer.
	maxWordBytes = 64
	// minRelativeScore drops matches that are much weaker than the best one.
	minRelativeScore = 0.6
)

// Factors for the score of a match.
const (
	contextBoost = 1.5 // it is below the command that was typed, or is named by the next word
	literalBoost = 2   // its name or summary has the word as typed, not just its stem or a synonym
	similarBoost = 5   // the word is another tool's name for it
)

// helpSynonyms are groups of words that the help search treats as equivalent.
var helpSynonyms = []string{
	"guest vm domain", "host node", "member node", "list ls", "show info get describe inspect view", "create add new make",
	"delete remove del rm purge", "set change edit modify", "cancel abort stop", "config configuration", "password passwd",
	"memory mem ram", "nic net network interface", "disk volume drive scsi", "note comment description annotation", "alarm problem",
	"upgrade update",
}

// searchHelp also tries an unknown word as two words run together, like "addnode".
func searchHelp(index *textsearch.Index, query string) []textsearch.Hit {
	hits := index.Search(query)
	for i := 2; len(hits) == 0 && len(query) <= maxWordBytes && i <= len(query)-2; i++ {
		if split := query[:i] + " " + query[i:]; len(textsearch.Terms(split)) == 2 || query[i:] == "on" {
			hits = slices.DeleteFunc(index.Search(split), func(h textsearch.Hit) bool { return h.Coverage < 1 })
		}
	}
	return hits
}

// bestHits returns the candidates with the highest scores.
func bestHits[T any](hits []textsearch.Hit, candidates []T) (best []T) {
	slices.SortStableFunc(hits, func(a, b textsearch.Hit) int { return cmp.Compare(b.Score, a.Score) })
	for _, h := range hits[:min(len(hits), maxSuggestions)] {
		if h.Score >= minRelativeScore*hits[0].Score {
			best = append(best, candidates[h.Doc])
		}
	}
	return best
}

// withSpelling adds the match by spelling to the matches by meaning. Unless it completes what was typed, it comes last:
// a word that occurs in the help is rarely a typing error.
func withSpelling[T comparable](found []T, spelled T, completes bool) []T {
	if !completes && slices.Contains(found, spelled) {
		return found
	}
	found = slices.DeleteFunc(found, func(c T) bool { return c == spelled })
	found = found[:min(len(found), maxSuggestions-1)]
	if completes {
		return slices.Insert(found, 0, spelled)
	}
	return append(found, spelled)
}

// suggestCommands returns the commands closest to a word that is not a subcommand of parent. rest are the words typed
// after it.
func suggestCommands(parent *cobra.Command, word string, rest []string) []*cobra.Command {
	siblings := parent.Commands()
	if takesGuestVerbs(parent) && word != "hosts" { // far more likely the plural than "guest hosts"
		guest, _, _ := parent.Root().Find([]string{"guest"})
		if c, _, _ := guest.Find(append([]string{word}, rest[:min(len(rest), 1)]...)); c != guest && !onlyGroups(c) {
			return []*cobra.Command{c}
		}
		siblings = slices.Concat(siblings, guest.Commands())
	}
	siblings = slices.DeleteFunc(slices.Clone(siblings), func(c *cobra.Command) bool { return c.Hidden })
	var names []string
	for _, c := range siblings {
		names = append(names, c.Name())
	}
	found := commandsByMeaning(parent, word, rest)
	// The search omits command groups, and names that are stop words, like "why".
	for _, c := range visibleCommands(parent.Root()) {
		if c.Name() == word && (len(found) == 0 || !parent.HasParent() && onlyGroups(c) && len(rest) == 0) {
			found = withSpelling(found, c, true)
		}
	}
	if near := nearest(word, names); near != "" && near != word {
		found = withSpelling(found, siblings[slices.Index(names, near)], strings.HasPrefix(near, word))
	}
	return found
}

// takesGuestVerbs reports whether users of other tools expect the guest commands below c.
func takesGuestVerbs(c *cobra.Command) bool {
	return slices.Contains([]string{"", "guest", "vm"}, commandKey(c))
}

// commandsByMeaning searches the help of all commands for word. The words around it only affect the order: they may be
// names.
func commandsByMeaning(parent *cobra.Command, word string, rest []string) []*cobra.Command {
	commands := slices.DeleteFunc(visibleCommands(parent.Root()), func(c *cobra.Command) bool {
		return onlyGroups(c) || c == parent || c.Name() == "help" || c.Parent().Name() == "completion"
	})
	var documents []textsearch.Document
	for _, c := range commands {
		documents = append(documents, helpDocument(c))
	}
	index := textsearch.New(documents, helpSynonyms...)
	hits := searchHelp(index, word)
	next := strings.Join(rest[:min(len(rest), 1)], "")
	if next == "" && strings.HasSuffix(word, "s") && !strings.HasSuffix(word, "us") && !strings.HasSuffix(word, "ss") {
		next = "list" // a plural
	}
	for _, context := range []string{commandKey(parent), next, commandKey(parent) + " " + word + " " + next} {
		related := index.Search(context)
		for _, r := range related {
			if i := slices.IndexFunc(hits, func(h textsearch.Hit) bool { return h.Doc == r.Doc }); i >= 0 {
				hits[i].Score *= 1 + r.Score/related[0].Score
			}
		}
	}
	for i, h := range hits {
		c := commands[h.Doc]
		if parent.HasParent() && strings.HasPrefix(c.CommandPath(), parent.CommandPath()+" ") {
			hits[i].Score *= contextBoost
		}
		if c.Name() == word || spells(c.Short, word) {
			hits[i].Score *= literalBoost
		}
		if c.Name() == next {
			hits[i].Score *= contextBoost
		}
		if takesGuestVerbs(parent) && strings.Contains(similarCommands[commandKey(c)]+",", " "+word+",") {
			hits[i].Score *= similarBoost
		}
	}
	return bestHits(hits, commands)
}

// spells reports whether one word of text, or two adjacent ones, are word: "power on" spells "power-on" and "poweron".
func spells(text, word string) bool {
	if len(word) > maxWordBytes {
		return false
	}
	word, previous := strings.ReplaceAll(word, "-", ""), ""
	for w := range strings.FieldsFuncSeq(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) }) {
		if w == word || previous+w == word {
			return true
		}
		previous = w
	}
	return false
}

func helpDocument(c *cobra.Command) textsearch.Document {
	var flags, group string
	for _, item := range flagItems(c.LocalFlags()) {
		flags += item.term + " " + item.text + "\n"
	}
	if c.Parent().HasParent() {
		group = c.Parent().Short + " " + c.Parent().Long
	}
	return textsearch.Document{
		{Text: commandKey(c) + " " + strings.Join(c.Aliases, " "), Weight: 3},
		{Text: c.Short, Weight: 2},
		{Text: similarCommands[commandKey(c)], Weight: 2},
		{Text: c.Long, Weight: 0.7},
		{Text: group, Weight: 0.3},
		{Text: flags, Weight: 0.3},
	}
}

// suggestFlags returns the names of the flags of c that are closest to an unknown one.
func suggestFlags(c *cobra.Command, word string) []string {
	var names []string
	var documents []textsearch.Document
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Name != "help" {
			names = append(names, f.Name)
			documents = append(documents, textsearch.Document{{Text: f.Name, Weight: 3}, {Text: f.Usage, Weight: 1}})
		}
	})
	word = strings.TrimRight(word, "0123456789") // qm numbers its devices: --net0
	index := textsearch.New(documents, append([]string{"yes force"}, helpSynonyms...)...)
	hits := searchHelp(index, word)
	for i, h := range hits {
		if spells(c.Flag(names[h.Doc]).Usage, word) {
			hits[i].Score *= literalBoost
		}
	}
	found := bestHits(hits, names)
	if near := nearest(word, names); near != "" {
		found = withSpelling(found, near, strings.HasPrefix(near, word))
	}
	return found
}
