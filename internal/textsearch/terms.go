package textsearch

import (
	"strings"
	"unicode"

	"github.com/kljensen/snowball/english"
)

// maxWordBytes is the length above which a word, such as a hash, is not stemmed.
const maxWordBytes = 40

// meaningful are usual stop words that matter in technical text: "host down", "power off".
var meaningful = map[string]bool{"down": true, "now": true, "off": true, "up": true}

// Terms returns the stems of a text's words in order, without stop words and single letters.
func Terms(text string) []string { return stemmer{}.terms(text) }

// stemmer caches the stem of each word.
type stemmer map[string]string

func (s stemmer) terms(text string) (terms []string) {
	separates := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), separates) {
		if len(word) == 1 || english.IsStopWord(word) && !meaningful[word] {
			continue
		}
		stem, known := s[word]
		if !known {
			if stem = word; len(word) <= maxWordBytes {
				stem = english.Stem(word, true)
			}
			s[word] = stem
		}
		terms = append(terms, stem)
	}
	return terms
}
