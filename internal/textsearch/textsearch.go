// Package textsearch ranks a small, fixed set of English documents against a query, with BM25F.
package textsearch

import (
	"cmp"
	"math"
	"slices"
)

// The rest of a longer query is ignored.
const (
	MaxQueryBytes = 1024
	MaxQueryTerms = 16
)

const (
	saturation    = 2.0 // BM25's k1
	lengthPenalty = 0.6 // BM25's b
	synonymWeight = 0.8 // relative to the word that was typed
	phraseWeight  = 0.3 // of the bonus for two query words that are adjacent in the document
)

// Field is a part of a document. A word in it counts Weight times.
type Field struct {
	Text   string
	Weight float64
}

// Document is a list of fields. All documents of an index have their fields in the same order.
type Document []Field

// Hit is a document that matches at least one word of a query.
type Hit struct {
	Doc      int // its position in the slice given to New
	Score    float64
	Coverage float64 // the fraction of the query's terms that it matches
}

type posting struct {
	doc       int
	frequency float64 // weighted, and normalized by field length
}

// Index is immutable and safe for concurrent use.
type Index struct {
	size     int
	postings map[phrase][]posting
	synonyms map[string][]string
}

// phrase is two adjacent terms, or one and "".
type phrase [2]string

// New indexes documents. Each entry of synonyms is a group of equivalent words, like "guest vm".
func New(docs []Document, synonyms ...string) *Index {
	x := &Index{size: len(docs), postings: map[phrase][]posting{}, synonyms: map[string][]string{}}
	stems := stemmer{}
	for _, group := range synonyms {
		terms := stems.terms(group)
		for _, t := range terms {
			x.synonyms[t] = append(x.synonyms[t], terms...)
		}
	}
	terms := make([][][]string, len(docs))
	meanLength := map[int]float64{}
	for d, doc := range docs {
		for f, field := range doc {
			terms[d] = append(terms[d], stems.terms(field.Text))
			meanLength[f] += float64(len(terms[d][f])) / float64(len(docs))
		}
	}
	for d, doc := range docs {
		for f, words := range terms[d] {
			for i, word := range words {
				weight := doc[f].Weight / (1 - lengthPenalty + lengthPenalty*float64(len(words))/meanLength[f])
				x.add(phrase{word}, d, weight)
				if i > 0 {
					x.add(pair(words[i-1], word), d, weight)
				}
			}
		}
	}
	return x
}

// pair ignores word order: "lost quorum" matches "quorum is lost".
func pair(a, b string) phrase { return phrase{min(a, b), max(a, b)} }

func (x *Index) add(p phrase, doc int, weight float64) {
	if list := x.postings[p]; len(list) > 0 && list[len(list)-1].doc == doc {
		list[len(list)-1].frequency += weight
	} else {
		x.postings[p] = append(list, posting{doc, weight})
	}
}

// Search returns the matching documents, best first. Ties keep the order of the documents.
func (x *Index) Search(query string) []Hit {
	var terms []string
	for _, t := range Terms(query[:min(len(query), MaxQueryBytes)]) {
		if len(terms) < MaxQueryTerms && !slices.Contains(terms, t) {
			terms = append(terms, t)
		}
	}
	hits := make([]Hit, x.size)
	var previous map[phrase]float64
	for _, t := range terms {
		variants, pairs := x.variants(t), map[phrase]float64{}
		for doc, score := range x.scores(variants) {
			hits[doc].Score += score
			hits[doc].Coverage++
		}
		for a, weightA := range previous {
			for b, weightB := range variants {
				p := pair(a[0], b[0])
				pairs[p] = max(pairs[p], weightA*weightB)
			}
		}
		for doc, score := range x.scores(pairs) {
			hits[doc].Score += phraseWeight * score
		}
		previous = variants
	}
	var found []Hit
	for doc, h := range hits {
		if h.Score > 0 {
			coverage := h.Coverage / float64(len(terms))
			found = append(found, Hit{doc, h.Score * math.Sqrt(coverage), coverage})
		}
	}
	slices.SortStableFunc(found, func(a, b Hit) int { return cmp.Compare(b.Score, a.Score) })
	return found
}

// variants are a term and its synonyms, with their weights.
func (x *Index) variants(term string) map[phrase]float64 {
	all := map[phrase]float64{}
	for _, s := range x.synonyms[term] {
		all[phrase{s}] = synonymWeight
	}
	all[phrase{term}] = 1
	return all
}

// scores treats the variants as one term, so that a rare synonym of a common word does not count as rare.
func (x *Index) scores(variants map[phrase]float64) map[int]float64 {
	byDoc := map[int]float64{}
	for v, weight := range variants {
		for _, p := range x.postings[v] {
			byDoc[p.doc] = max(byDoc[p.doc], weight*p.frequency)
		}
	}
	rarity := math.Log(1 + (float64(x.size-len(byDoc))+0.5)/(float64(len(byDoc))+0.5))
	for doc, frequency := range byDoc {
		byDoc[doc] = rarity * frequency * (saturation + 1) / (frequency + saturation)
	}
	return byDoc
}
