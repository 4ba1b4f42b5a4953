package checkpoint

import "testing"

// BenchmarkReceivedFrames reads the frames that the replica receives for the requests of 50 clients.
func BenchmarkReceivedFrames(b *testing.B) {
	m := &Received{}
	for range 50 {
		m.Frames = append(m.Frames, Frame{Epoch: 1, Data: make([]byte, 110)})
	}
	payload, err := appendMessage(nil, m)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := parseMessage(kindReceived, payload); err != nil {
			b.Fatal(err)
		}
	}
}
