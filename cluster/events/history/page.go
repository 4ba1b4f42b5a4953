package history

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const (
	// pageBytes is the approximate size of a page, and maxPageDamages the number of modified lines that it reports.
	pageBytes      = 2 << 20
	maxPageDamages = 100
)

// Selection filters events. Its zero value selects all.
type Selection struct {
	Guest string       `json:"guest,omitempty"`
	Actor string       `json:"actor,omitempty"`
	Kinds []audit.Kind `json:"kinds,omitempty"`
	Since time.Time    `json:"since,omitzero"`
	Until time.Time    `json:"until,omitzero"`
	Topic string       `json:"topic,omitempty"` // of eventtext.Topics
	Order string       `json:"order,omitempty"` // an order_id
	// Evidence, instead of a topic, omits events that the evidence report for Guest does not need. Version 0.3.0
	// ignores it.
	Evidence bool `json:"evidence,omitempty"`
	// Incidents does the same for incidents. Version 0.4.0 ignores it.
	Incidents bool `json:"incidents,omitempty"`
	// Aliases make Guest select what was logged under its former names, and not what its name's former bearers did. Open
	// sets them.
	Aliases raftstate.Aliases `json:"aliases,omitempty"`
}

// pageRequest asks one log for its next page.
type pageRequest struct {
	Selection
	After uint64 `json:"after,omitempty"`
	// AfterHash, if set, is the hash of line After. A log that lacks that line is read from its start.
	AfterHash string `json:"after_hash,omitempty"`
	Before    uint64 `json:"before,omitempty"`
	Newest    int    `json:"newest,omitempty"` // 0 means all

	// These apply only to local copies.
	lags bool   // the caller may have seen more of the log than the copy has
	only []span // the lines that no other log has; nil means all
}

// page is the oldest part of a request's result.
type page struct {
	Lines   [][]byte `json:"lines,omitempty"` // as they are in the log
	Damaged []string `json:"damaged,omitempty"`
	More    bool     `json:"more,omitempty"`
	// Count is the number of lines on all pages, and Older is true if Newest has cut off more. Both are set only with
	// Newest.
	Count int  `json:"count,omitempty"`
	Older bool `json:"older,omitempty"`
	// Through is the newest line that the request covers, and Hash its hash if that is the end of the log.
	Through uint64 `json:"through"`
	Hash    string `json:"hash,omitempty"`
	// Oldest is the first line that the log still has, or 0 if unknown.
	Oldest uint64 `json:"oldest,omitempty"`
}

// compiledSelection is a Selection as an audit.Query.
type compiledSelection struct {
	query audit.Query
	none  bool // no event can match
}

func (s *Selection) compile() (compiledSelection, error) {
	v := compiledSelection{query: audit.Query{Filter: audit.Filter{Guest: s.Guest, Actor: s.Actor, Kinds: s.Kinds, Since: s.Since, Until: s.Until}, Order: s.Order}}
	topic, known := eventtext.TopicNamed(s.Topic)
	switch {
	case s.Topic != "" && !known:
		return v, fmt.Errorf("this version does not support the topic %q", s.Topic)
	case len(topic.Kinds) > 0 && len(s.Kinds) > 0:
		v.query.Kinds = slices.DeleteFunc(slices.Clone(topic.Kinds), func(k audit.Kind) bool { return !slices.Contains(s.Kinds, k) })
		v.none = len(v.query.Kinds) == 0
	case len(topic.Kinds) > 0:
		v.query.Kinds = topic.Kinds
	}
	switch {
	case known:
		v.query.Keep, v.query.MayKeep = topic.Has, topic.MayHave
	case s.Incidents:
		v.query.MayKeep = incident.Matters
	case s.Evidence:
		v.query.Keep, v.query.MayKeep = func(e audit.Event) bool { return evidence.Matters(s.Guest, &e) }, evidence.MayMatter
	}
	if keep := v.query.Keep; len(s.Aliases) > 0 {
		v.query.Guest, v.query.Keep = "", func(e audit.Event) bool {
			e.Guest = s.Aliases.Current(e.Guest, e.Time.UnixMilli())
			return e.Guest == s.Guest && (keep == nil || keep(e))
		}
	}
	return v, nil
}

// read serves a request from a local log.
func read(ctx context.Context, log *audit.History, q pageRequest) (p page, err error) {
	v, err := q.compile()
	if err != nil {
		return p, err
	}
	if p.Through, p.Hash, err = log.Head(ctx); err != nil {
		return p, err
	}
	if q.lags && q.After > p.Through {
		return page{Through: q.After}, nil
	}
	if q.After > p.Through || q.AfterHash != "" && hashOf(ctx, log, q.After) != q.AfterHash {
		q.After = 0 // the log was restarted
	}
	p.Oldest = log.Oldest()
	if q.Before != 0 && q.Before <= p.Through {
		p.Through, p.Hash = q.Before-1, ""
	}
	wanted := v.query
	wanted.After, wanted.Before = q.After, p.Through+1
	if v.none || q.After >= p.Through {
		return p, nil
	}
	if q.Newest > 0 {
		last := wanted
		last.Newest = q.Newest + 1
		numbers, err := newest(linesIn(ctx, log, last, q.only), last.Newest)
		if err != nil {
			return p, err
		}
		if p.Count, p.Older = min(len(numbers), q.Newest), len(numbers) > q.Newest; p.Older {
			wanted.After = numbers[1] - 1
		}
	}
	err = p.fill(linesIn(ctx, log, wanted, q.only))
	return p, err
}

// linesIn runs a query on each span of a log, or on all of it if spans is nil.
func linesIn(ctx context.Context, log *audit.History, q audit.Query, spans []span) iter.Seq2[[]byte, error] {
	if spans == nil {
		return log.Lines(ctx, q)
	}
	return func(yield func([]byte, error) bool) {
		for _, s := range spans {
			part := q
			if part.After, part.Before = max(q.After, s.first-1), min(q.Before, s.last+1); part.After+1 >= part.Before {
				continue
			}
			for line, err := range log.Lines(ctx, part) {
				if !yield(line, err) {
					return
				}
			}
		}
	}
}

// fill puts the first lines that a query selects on a page.
func (p *page) fill(lines iter.Seq2[[]byte, error]) error {
	size := 0
	for line, err := range lines {
		switch broken := (*audit.Broken)(nil); {
		case errors.As(err, &broken):
			if len(p.Damaged) < maxPageDamages {
				p.Damaged = append(p.Damaged, broken.Error())
			}
		case err != nil:
			return err
		case size >= pageBytes:
			p.More = true
			return nil
		default:
			p.Lines, size = append(p.Lines, slices.Clone(line)), size+len(line)
		}
	}
	return nil
}

// newest returns the sequence numbers of the last n lines.
func newest(lines iter.Seq2[[]byte, error], n int) (numbers []uint64, _ error) {
	for line, err := range lines {
		if err == nil {
			numbers = append(numbers, seqOf(line))
		} else if !errors.As(err, new(*audit.Broken)) {
			return nil, err
		}
	}
	return numbers[max(0, len(numbers)-n):], nil
}

// seqOf returns a line's sequence number, or 0 if it has none.
func seqOf(line []byte) uint64 {
	digits, _, _ := bytes.Cut(bytes.TrimPrefix(line, []byte(`{"seq":`)), []byte(","))
	n, _ := strconv.ParseUint(string(digits), 10, 64)
	return n
}

// hashOf returns the hash of a line, or "" if the log lacks it or it is damaged.
func hashOf(ctx context.Context, log *audit.History, seq uint64) string {
	for e, err := range log.Events(ctx, audit.Query{After: seq - 1, Before: seq + 1}) {
		if err == nil {
			return e.Hash
		}
	}
	return ""
}
