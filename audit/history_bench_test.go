package audit

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// BenchmarkQueries times indexed queries in a log of six years, and in one ten times as long. The baseline, "scan",
// finds the same rare operation without the index.
func BenchmarkQueries(b *testing.B) {
	const rareEvents = 100
	isRare := func(e Event) bool { return e.Detail["what"] == "add a user" }
	for _, events := range []int{584_000, 5_840_000} {
		b.Run(fmt.Sprint(events), func(b *testing.B) {
			path := writeBusyLog(b, events, events/rareEvents)
			expect := func(b *testing.B, found, want int) {
				if found != want {
					b.Fatalf("found %d events, want %d", found, want)
				}
			}
			b.Run("index", func(b *testing.B) {
				for b.Loop() {
					if err := os.RemoveAll(path + ".index"); err != nil {
						b.Fatal(err)
					}
					expect(b, len(numbers(b, OpenHistory(path), Query{Order: "4712"})), 1)
				}
			})
			history := OpenHistory(path)
			b.Run("rare-operation", func(b *testing.B) {
				for b.Loop() {
					expect(b, len(numbers(b, history, Query{Keep: isRare, MayKeep: isRare})), rareEvents)
				}
			})
			b.Run("order", func(b *testing.B) {
				for b.Loop() {
					expect(b, len(numbers(b, history, Query{Order: "4712"})), 1)
				}
			})
			b.Run("scan", func(b *testing.B) {
				for b.Loop() {
					found := 0
					for e, err := range Read(path, Filter{}) {
						if err == nil && isRare(e) {
							found++
						}
					}
					expect(b, found, rareEvents)
				}
			})
		})
	}
}

// writeBusyLog writes a log in which every second event is an operation. Each event whose number is a multiple of
// rareInterval adds a user.
func writeBusyLog(b *testing.B, events, rareInterval int) (path string) {
	const segmentBytes = 64 << 20 // the default
	path = logPath(b)
	writeChain(b, path, events, segmentBytes, func(seq int) *Event {
		e := &Event{Time: noon.Add(time.Duration(seq) * time.Minute), Host: "a", Kind: Assignment, Guest: fmt.Sprint("guest", seq%40)}
		if seq%2 == 0 {
			e.Kind, e.Detail = Operator, map[string]any{"what": "backup", "order_id": fmt.Sprint(seq)}
		}
		if seq%rareInterval == 0 {
			e.Detail["what"] = "add a user"
		}
		return e
	})
	return path
}
