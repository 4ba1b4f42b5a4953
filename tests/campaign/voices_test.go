package campaign

import (
	"context"
	"net"
	"testing"
	"time"
)

func TestVoices(t *testing.T) {
	type answer struct {
		host       string
		asked, now time.Duration
	}
	for name, c := range map[string]struct {
		answers []answer
		changes int
	}{
		"one voice":              {[]answer{{"a", 1, 2}, {"a", 3, 4}, {"a", 5, 6}}, 0},
		"a failover":             {[]answer{{"a", 1, 2}, {"b", 3, 9}, {"b", 10, 11}}, 1},
		"late duplicates":        {[]answer{{"a", 1, 2}, {"b", 5, 9}, {"a", 4, 10}, {"a", 8, 12}, {"b", 11, 13}}, 1},
		"there and back":         {[]answer{{"a", 1, 2}, {"b", 5, 9}, {"a", 10, 11}}, 2},
		"both at once":           {[]answer{{"a", 1, 2}, {"b", 3, 4}, {"a", 5, 6}, {"b", 7, 8}, {"a", 9, 10}}, 4},
		"answers of before":      {[]answer{{"a", 5, 6}, {"b", 1, 7}}, 0},
		"sent again by the next": {[]answer{{"a", 1, 2}, {"b", 1, 4}, {"b", 3, 5}}, 1},
	} {
		var v voices
		for _, a := range c.answers {
			v.take(a.host, a.asked, a.now)
		}
		if v.changes != c.changes || v.answers != len(c.answers) {
			t.Errorf("%s: %d changes in %d answers, want %d", name, v.changes, v.answers, c.changes)
		}
	}
}

func TestQuestionAndAnswer(t *testing.T) {
	guest := net.IPv4(10, 77, 0, 10)
	q := question(123456, guest)
	if _, ok := answerTo(q, guest); ok {
		t.Error("a question counts as an answer")
	}
	// What a station does with it: RFC 826.
	answer := append([]byte(nil), q...)
	copy(answer, q[22:28])
	copy(answer[22:], []byte{0x52, 0x54, 0, 1, 2, 3})
	copy(answer[28:], guest.To4())
	copy(answer[32:], q[22:32])
	answer[21] = 2
	if n, ok := answerTo(answer, guest); !ok || n != 123456 {
		t.Errorf("%d, %v", n, ok)
	}
	if _, ok := answerTo(answer, net.IPv4(10, 77, 0, 11)); ok {
		t.Error("an answer from another address counts")
	}
	for n := range answer {
		if _, ok := answerTo(answer[:n], guest); ok {
			t.Errorf("%d bytes count as an answer", n)
		}
	}
}

// A listener ends with its context, whatever comes.
func TestListenerEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	l, err := listen(ctx, net.IPv4(10, 77, 0, 10), nil, time.Millisecond)
	if err != nil {
		t.Skipf("needs root: a socket for whole frames: %v", err)
	}
	cancel()
	l.work.Wait()
	if v, err := l.observed(); err != nil || v.answers != 0 {
		t.Errorf("%+v, %v", v, err)
	}
}
