package deliver

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

// A verifier finds the heads in what a mail server and a syslog server have got, as they have got it.
func TestHeadsArrive(t *testing.T) {
	var tree seal.Tree
	tree.Add([]byte("one"))
	key := seal.NewSigner("0123456789abcdef", "host-in-room-2", [32]byte{})
	head := key.SignHead(key.Log(seal.Events, 1), &tree)
	l := Letter{Heads: []string{string(head.Bytes())}, At: time.Now(), From: "a", Cluster: "0123456789abcdef"}

	mail := &post{}
	if err := Send(t.Context(), mail.open(t), l); err != nil {
		t.Fatal(err)
	}
	syslog, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer syslog.Close()
	if err := Send(t.Context(), alert.Receiver{Settings: alert.Settings{Kind: alert.Syslog, Server: syslog.LocalAddr().String(), Security: alert.UDP}}, l); err != nil {
		t.Fatal(err)
	}
	line := make([]byte, maxDatagram)
	n, _, err := syslog.ReadFrom(line)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{mail.transcript(), string(line[:n])} {
		if got, err := archive.FindHeads([]byte(text)); err != nil || !slices.Equal(slices.Compact(got), []seal.Point{head.Point}) {
			t.Errorf("%v, %v in %s", got, err, text)
		}
	}
}
