package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"testing"
	"time"
)

// The quick way to read a line comes to the same result as the thorough one, for any line whose hash is right.
func TestGlanceAgreesWithDecode(t *testing.T) {
	e := Event{
		Seq: 7, Time: time.Date(2026, 1, 31, 9, 0, 0, 120, time.UTC), Host: "a", Kind: Fault, Guest: "ehr", Term: 3, Actor: "user:jürgen",
		Detail: map[string]any{"n": 1.5, "what": `a "b"`}, Prev: genesis,
	}
	line, err := e.encode()
	if err != nil {
		t.Fatal(err)
	}
	body := line[:len(line)-hashSize]
	quick := 0
	check := func(body []byte) {
		t.Helper()
		sum := sha256.Sum256(body)
		line := slices.Concat(body, []byte(hashHead+hex.EncodeToString(sum[:])+hashTail))
		want, refused := decode(line)
		got, err := decodeFast(line)
		if (err == nil) != (refused == nil) {
			t.Fatalf("decode returns %v, decodeFast %v: %s", refused, err, line)
		}
		if err != nil {
			return
		}
		if got.Seq != want.Seq || !got.Time.Equal(want.Time) || got.Prev != want.Prev || got.Hash != want.Hash || got.Kind != want.Kind {
			t.Fatalf("decode reads %+v, glimpse %+v: %s", want, got, line)
		}
		g, err := parseRaw(line)
		if err != nil || string(g.guest) != want.Guest || string(g.actor) != want.Actor {
			t.Fatalf("decode reads %+v, parseRaw %s by %s, %v: %s", want, g.guest, g.actor, err, line)
		}
		if (&rawEvent{}).parse(body) {
			quick++
		}
	}
	check(body)
	if quick != 1 {
		t.Error("a line as it is written is read the long way")
	}
	for i := range body {
		for _, c := range []byte("\"\\{},:0aZ \x01") {
			b := bytes.Clone(body)
			b[i] = c
			check(b)
		}
		check(slices.Delete(bytes.Clone(body), i, i+1))
		check(slices.Insert(bytes.Clone(body), i, body[max(0, i-9):i]...))
	}
}
