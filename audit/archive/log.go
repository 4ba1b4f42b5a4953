package archive

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
)

// verifiedLog describes a log whose records match its owner's signatures.
type verifiedLog struct {
	name  seal.Name
	key   seal.Key
	end   seal.Point
	heads []head
	has   map[seal.Point]bool
	chain chain
	// seals are its log-seal events, and confirms the events that confirm this archive.
	seals, confirms []event
}

type head struct {
	size      int64
	cosigners []seal.Cosigner
}

// event holds the fields of an event log line that a verifier needs.
type event struct {
	Seq        uint64
	Time       time.Time
	Kind       audit.Kind
	Prev, Hash string
	Detail     struct {
		What, Member, Name, Key, Reason, Archive, For string
		Heads                                         []string
	}
}

// chain checks the hash chain of an event log, which may have been broken before the log was sealed.
type chain struct {
	lines    int64
	last     event
	firstBad int64 // the first invalid line; 0 if there is none
}

func (c *chain) next(record []byte) event {
	var e event
	_ = json.Unmarshal(record, &e) // other kinds have other types in their details; a line that is no event fails the hash check
	body, ends := bytes.CutSuffix(record, []byte(`,"hash":"`+e.Hash+`"}`))
	sum := sha256.Sum256(body)
	follows := c.lines == 0 || e.Seq == c.last.Seq+1 && e.Prev == c.last.Hash
	if c.lines++; c.firstBad == 0 && (!ends || !follows || hex.EncodeToString(sum[:]) != e.Hash) {
		c.firstBad = c.lines
	}
	c.last = e
	return e
}

func (v *verifier) readLog(dir string) (*verifiedLog, error) {
	text, err := v.read(path.Join(dir, seal.HeadsFile))
	if err != nil {
		return nil, err
	}
	origin, _, _ := bytes.Cut(text, []byte("\n"))
	name, err := seal.ParseName(string(origin))
	heads, whole := seal.ParseHeads(name, text)
	if err != nil || !whole || len(heads) == 0 || name.Dir() != dir || v.logs[name] != nil {
		return nil, errors.New("its heads were changed")
	}
	owner := slices.IndexFunc(v.keys, func(k seal.Key) bool { return k.Owns(name) })
	if owner < 0 {
		return nil, errors.New("its key is missing")
	}
	l := &verifiedLog{name: name, key: v.keys[owner], end: heads[len(heads)-1].Point, has: map[seal.Point]bool{}}
	points := make([]seal.Point, len(heads))
	for i, h := range heads {
		points[i] = h.Point
	}
	size, err := v.scan(l, points, func(record []byte) {
		if name.Kind != seal.Events {
			return
		}
		switch e := l.chain.next(record); {
		case e.Kind == audit.LogSeal:
			l.seals = append(l.seals, e)
		case e.Kind == audit.LogUsed && e.Detail.What == seal.Exported && e.Detail.Archive == v.id:
			l.confirms = append(l.confirms, e)
		}
	})
	if err != nil {
		return nil, err
	}
	if size != l.end.Size {
		return nil, fmt.Errorf("it has %d records, and %d were signed", size, l.end.Size)
	}
	var good int64
	for i, h := range heads {
		if err := v.progress.report("checking the signatures of "+dir, int64(i), int64(len(heads))); err != nil {
			return nil, err
		}
		if !l.has[h.Point] || h.Size < good {
			return nil, fmt.Errorf("a record between number %d and %d is not what was signed", good+1, h.Size)
		}
		_, cosigners := h.Cosigners(v.keys)
		if !l.key.HasSigned(h.Signed) || len(cosigners) != len(h.Sigs)-1 {
			return nil, fmt.Errorf("a signature under its first %d records is forged", h.Size)
		}
		good, l.heads = h.Size, append(l.heads, head{h.Size, cosigners})
	}
	return l, nil
}

// readRoots determines which of the points a log contains.
func (v *verifier) readRoots(l *verifiedLog, points []seal.Point) error {
	points = slices.DeleteFunc(slices.Clone(points), func(p seal.Point) bool { return p.Log != l.name || l.has[p] })
	if len(points) == 0 {
		return nil
	}
	_, err := v.scan(l, points, func([]byte) {})
	return err
}

// scan reads the records of a log, and notes which of the points it contains.
func (v *verifier) scan(l *verifiedLog, points []seal.Point, each func(record []byte)) (size int64, err error) {
	f, err := v.open(path.Join(l.name.Dir(), seal.RecordsFile))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	slices.SortFunc(points, func(a, b seal.Point) int { return cmp.Compare(a.Size, b.Size) })
	var t seal.Tree
	reach := func() {
		for ; len(points) > 0 && points[0].Size == t.Size(); points = points[1:] {
			l.has[points[0]] = points[0].Root == t.Root()
		}
	}
	reach()
	for record, err := range seal.Records(f) {
		if err != nil {
			return 0, err
		}
		t.Add(record)
		each(record)
		reach()
	}
	return t.Size(), nil
}

// Record is an event from a verified archive.
type Record struct {
	audit.Event
	Log  string // the directory
	Line int64  // in its records, from 1
	// Cosigned is true if a cosignature covers it.
	Cosigned bool
}

// Records yields the records of one of the report's logs. Each is valid until the next one.
func (r *Report) Records(l LogReport) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		f, err := r.open(path.Join(l.Log, seal.RecordsFile))
		if err != nil {
			yield(nil, err)
			return
		}
		defer f.Close()
		seal.Records(f)(yield)
	}
}

// Events yields the events that a filter selects from all proven logs, log by log. An event that is in two logs of its
// member is yielded once. Host is the member that has signed it.
func (r *Report) Events(filter audit.Filter) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		seen := map[[sha256.Size]byte]bool{}
		for _, l := range r.Logs {
			if l.Kind != string(seal.Events) {
				continue
			}
			var line int64
			for record, err := range r.Records(l) {
				if line++; err != nil {
					yield(Record{}, err)
					return
				}
				e := Record{Log: l.Log, Line: line, Cosigned: line <= l.Cosigned}
				if json.Unmarshal(record, &e.Event) != nil || !filter.Match(e.Event) { // the report has a note about lines that are not events
					continue
				}
				sum := sha256.Sum256(append([]byte(l.Member), record...))
				if e.Host = l.Member; !seen[sum] && !yield(e, nil) {
					return
				}
				seen[sum] = true
			}
		}
	}
}
