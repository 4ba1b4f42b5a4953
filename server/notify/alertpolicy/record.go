package alertpolicy

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"hash/fnv"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Record is a receiver's delivery state: what was sent, and which members have failed. All members share it, so that
// another can continue. Times are in Unix seconds.
type Record struct {
	// For is the version of the receiver. A new or changed receiver starts with an empty record.
	For uint64 `json:"for,omitempty"`
	// At is when the last message was delivered, and By the member that did it.
	At int64  `json:"at,omitempty"`
	By string `json:"by,omitempty"`
	// Gap is the minimum time from that message to the next, in seconds. It grows while messages are frequent.
	Gap int64 `json:"gap,omitempty"`
	// Error is a problem with that delivery, although it arrived. Only versions without Late write it.
	Error string `json:"trouble,omitempty"`
	// Late has the addresses that missed something, by their index in the receiver's list.
	Late map[int]Late `json:"late,omitempty"`
	// Failures are the members that could not reach the receiver, by name, each with its last failure.
	Failures map[string]Failure `json:"failures,omitempty"`
	// RecoveredAt is when a test last reached the receiver. Earlier failures are ignored.
	RecoveredAt int64 `json:"mended,omitempty"`
	// Incidents are kept separately from the alarms, because a member of version 0.4.0 would report them as cleared.
	Incidents keySet `json:"incidents,omitempty"`

	sent map[uint32]alarms.Alarm
}

// Failure describes why a member could not reach a receiver.
type Failure struct {
	Since int64  `json:"since"` // the first of the consecutive failures
	At    int64  `json:"at"`
	Text  string `json:"text"`
}

const (
	// Up to maxFullAlarms alarms are stored with their text, critical ones first. The others are stored as keys, as
	// many as fit, which is about 2,000. Their end is reported without text if the sending member has not observed them
	// itself.
	maxFullAlarms, maxFullBytes = 12, 5 << 10
	maxStoredBytes              = 15 << 10
	maxMetadataBytes            = 9 << 10 // of everything but the alarms; above it, mail server replies are dropped
	maxText                     = 160
	maxFailureText              = 200
	maxFailures                 = 6
)

// key hashes an alarm ID for use in a record. With a thousand alarms, the chance of a collision is one in eight
// thousand.
func key(id string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(id))
	return h.Sum32()
}

// stored is the JSON form of a record.
type stored struct {
	plainRecord
	Sent []alarms.Alarm `json:"told,omitempty"`
	More string         `json:"more,omitempty"`
	Acts int            `json:"acts,omitempty"` // this many of the first keys in More are critical
}

type plainRecord Record

// MarshalJSON encodes a record within the size limit of a replicated document.
func (r Record) MarshalJSON() ([]byte, error) {
	s := stored{plainRecord: plainRecord(r)}
	keys := slices.SortedFunc(maps.Keys(r.sent), func(a, b uint32) int {
		x, y := r.sent[a], r.sent[b]
		return cmp.Or(cmp.Compare(x.Severity, y.Severity), -cmp.Compare(len(x.ID), len(y.ID)), cmp.Compare(a, b))
	})
	rest, err := json.Marshal(s)
	if err == nil && len(rest) > maxMetadataBytes {
		s.Late = maps.Clone(s.Late)
		for i, l := range s.Late {
			l.Text = ""
			s.Late[i] = l
		}
		rest, err = json.Marshal(s)
	}
	if err != nil {
		return nil, err
	}
	var more []byte
	bytes := max(0, len(rest)+maxFullBytes-maxStoredBytes)
	for _, k := range keys {
		a := r.sent[k]
		a = alarms.Alarm{ID: a.ID, Code: a.Code, Severity: a.Severity, Guest: a.Guest, Host: a.Host, Subject: textfmt.Short(a.Subject, maxText), Text: textfmt.Short(a.Text, maxText), Since: a.Since, Manual: a.Manual}
		if b, err := json.Marshal(a); err == nil && a.ID != "" && len(s.Sent) < maxFullAlarms && bytes+len(b) <= maxFullBytes {
			s.Sent, bytes = append(s.Sent, a), bytes+len(b)
		} else {
			more = binary.BigEndian.AppendUint32(more, k)
			if a.Severity == alarms.Critical {
				s.Acts++
			}
		}
	}
	b, err := json.Marshal(s)
	space := max(0, maxStoredBytes-len(b)) * 3 / 4 // after base64
	s.More = base64.RawStdEncoding.EncodeToString(more[:min(len(more), space&^3)])
	if err != nil || s.More == "" {
		return b, err
	}
	return json.Marshal(s)
}

// UnmarshalJSON reads a record.
func (r *Record) UnmarshalJSON(b []byte) error {
	var s stored
	if err := json.Unmarshal(b, &s); err != nil {
		return err
	}
	*r = Record(s.plainRecord)
	r.sent = map[uint32]alarms.Alarm{}
	for _, a := range s.Sent {
		r.sent[key(a.ID)] = a
	}
	more, err := base64.RawStdEncoding.DecodeString(s.More)
	for i := 0; len(more) >= 4; i, more = i+1, more[4:] {
		severity := alarms.Warning
		if i < s.Acts {
			severity = alarms.Critical
		}
		r.sent[binary.BigEndian.Uint32(more)] = alarms.Alarm{Severity: severity}
	}
	return err
}

// ActiveCount returns the number of alarms that were sent to the receiver and not yet reported as cleared.
func (r Record) ActiveCount() int { return len(r.sent) }

// Failing returns since when and why deliveries have been failing. since is 0 if the last attempt succeeded.
func (r Record) Failing() (since int64, why string) {
	if r.Error != "" {
		return r.At, r.Error
	}
	for _, m := range slices.Sorted(maps.Keys(r.Failures)) {
		if f := r.Failures[m]; f.At > r.At && (since == 0 || f.Since < since) {
			since, why = f.Since, m+": "+f.Text
		}
	}
	return since, why
}

// clone returns a copy that can be changed.
func (r Record) clone() Record {
	r.Failures, r.sent, r.Late = maps.Clone(r.Failures), maps.Clone(r.sent), maps.Clone(r.Late)
	if r.sent == nil {
		r.sent = map[uint32]alarms.Alarm{}
	}
	if r.Failures == nil {
		r.Failures = map[string]Failure{}
	}
	return r
}

// Delivered returns the record after a successful delivery by a member.
func (r Record) Delivered(by string, at int64) Record {
	r = r.clone()
	r.At, r.By, r.Error = at, by, ""
	delete(r.Failures, by)
	return r
}

// Recovered returns the record after a successful test, with all failures cleared.
func (r Record) Recovered(at int64) Record {
	r = r.clone()
	r.Failures, r.Error, r.RecoveredAt = nil, "", at
	for i, l := range r.Late { // retry them at once
		l.At, l.Text, l.Refused = 0, "", false
		r.Late[i] = l
	}
	return r
}

// Failed returns the record after a failed delivery by a member.
func (r Record) Failed(by string, at int64, why string) Record {
	r = r.clone()
	f, again := r.Failures[by]
	if !again {
		f.Since = at
	}
	f.At, f.Text = at, textfmt.Short(why, maxFailureText)
	if !again && len(r.Failures) >= maxFailures { // evict the oldest, probably of a former member
		oldest := slices.MinFunc(slices.Collect(maps.Keys(r.Failures)), func(a, b string) int {
			return cmp.Or(cmp.Compare(r.Failures[a].At, r.Failures[b].At), cmp.Compare(a, b))
		})
		delete(r.Failures, oldest)
	}
	r.Failures[by] = f
	return r
}

// Merge applies this member's unshared changes, from base to mine, to the shared record.
func Merge(shared, base, mine Record) Record {
	m := shared.clone()
	for k, a := range mine.sent {
		if sent, before := base.sent[k]; !before || a.Severity.IsWorse(sent.Severity) {
			m.sent[k] = a
		}
	}
	for k := range base.sent {
		if _, still := mine.sent[k]; !still {
			delete(m.sent, k)
		}
	}
	if mine.At > m.At {
		m.At, m.By, m.Gap, m.Error = mine.At, mine.By, mine.Gap, mine.Error
	}
	m.Late = mergeLate(shared.Late, base.Late, mine.Late)
	m.Incidents = shared.Incidents.merge(base.Incidents, mine.Incidents)
	m.RecoveredAt = max(m.RecoveredAt, mine.RecoveredAt)
	for who, f := range mine.Failures {
		if f.At > m.Failures[who].At && f != base.Failures[who] && f.At > m.RecoveredAt {
			m.Failures[who] = f
		}
	}
	for who := range base.Failures {
		if _, still := mine.Failures[who]; !still {
			delete(m.Failures, who)
		}
	}
	return m
}
