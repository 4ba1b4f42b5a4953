package audit

import (
	"bytes"
	"encoding/json"
	"iter"
	"slices"
)

// outline is what the index knows of an event. Many events share one; see Query.MayKeep.
type outline struct {
	Kind, Guest, Actor string
	Detail             string // a JSON object
}

// outline returns the event's outline, and its order_id as JSON.
func (g *rawEvent) outline() (o outline, operationID []byte) {
	isOperation := string(g.kind) == string(Operator) || string(g.kind) == string(OrderOutcome)
	detail := append(make([]byte, 0, 256), '{')
	for key, value := range fields(g.detail) {
		if string(key) == `"order_id"` {
			operationID = value
		}
		if len(detail) > 1 {
			detail = append(detail, ',')
		}
		detail = append(append(detail, key...), ':')
		// An escaped key may spell one of the two.
		if string(key) == `"outcome"` || isOperation && string(key) == `"what"` || bytes.IndexByte(key, '\\') >= 0 {
			detail = append(detail, value...)
		} else {
			detail = append(detail, "true"...)
		}
	}
	return outline{string(g.kind), string(g.guest), string(g.actor), string(append(detail, '}'))}, operationID
}

// fields yields the keys and values of a JSON object without decoding or validating them.
func fields(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		depth, start, colon := 0, 1, 0
		for i := 0; i < len(object); i++ {
			switch c := object[i]; {
			case c == '"':
				for i++; i < len(object) && object[i] != '"'; i++ {
					if object[i] == '\\' {
						i++
					}
				}
			case c == '{' || c == '[':
				depth++
			case depth > 1:
				if c == '}' || c == ']' {
					depth--
				}
			case c == ':':
				colon = i
			case (c == ',' || c == '}') && colon > start:
				if !yield(bytes.TrimSpace(object[start:colon]), bytes.TrimSpace(object[colon+1:i])) {
					return
				}
				start = i + 1
			}
		}
	}
}

// admits reports whether the query can select events with this outline.
func (q *Query) admits(o outline) bool {
	if q.Guest != "" && o.Guest != q.Guest || !q.selectsActor(o.Actor) || len(q.Kinds) > 0 && !slices.Contains(q.Kinds, Kind(o.Kind)) {
		return false
	}
	if q.MayKeep == nil {
		return true
	}
	admitted, known := q.admitted[o]
	if !known {
		e := Event{Kind: Kind(o.Kind), Guest: o.Guest, Actor: o.Actor}
		admitted = json.Unmarshal([]byte(o.Detail), &e.Detail) != nil || q.MayKeep(e)
		if q.admitted == nil {
			q.admitted = map[outline]bool{}
		}
		q.admitted[o] = admitted
	}
	return admitted
}

// keeps applies the conditions on the detail. It decodes a line only if its outline does not rule it out.
func (q *Query) keeps(g *rawEvent, line []byte) bool {
	if q.Order == "" && q.MayKeep == nil && q.Keep == nil {
		return true
	}
	if o, operationID := g.outline(); !q.admits(o) || q.Order != "" && string(operationID) != q.quotedOperationID() {
		return false
	}
	if q.Keep == nil {
		return true
	}
	e, err := decode(line)
	return err == nil && q.Keep(e)
}

func (q *Query) quotedOperationID() string { return `"` + q.Order + `"` }
