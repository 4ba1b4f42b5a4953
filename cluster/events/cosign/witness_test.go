package cosign

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
)

// witness keeps the rules of c2sp.org/tlog-witness.
type witness struct {
	signer *seal.Signer

	mu     sync.Mutex
	keys   []note.Verifier
	latest map[string]tlog.Tree
	proofs int
}

func (x *witness) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x.mu.Lock()
	defer x.mu.Unlock()
	body, _ := io.ReadAll(r.Body)
	before, checkpoint, _ := strings.Cut(string(body), "\n\n")
	lines := strings.Split(before, "\n")
	n, err := note.Open([]byte(checkpoint), note.VerifierList(x.keys...))
	if err != nil || r.URL.Path != "/prefix/add-checkpoint" {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	h, _ := seal.ParseHead([]byte(checkpoint))
	origin, _, _ := strings.Cut(n.Text, "\n")
	old := x.latest[origin]
	if lines[0] != fmt.Sprint("old ", old.N) {
		w.WriteHeader(http.StatusConflict)
		fmt.Fprintln(w, old.N)
		return
	}
	var proof tlog.TreeProof
	for _, line := range lines[1:] {
		hash, _ := tlog.ParseHash(line)
		proof, x.proofs = append(proof, hash), x.proofs+1
	}
	if old.N == 0 && len(proof) > 0 || old.N > 0 && tlog.CheckTree(proof, h.Size, h.Root, old.N, old.Hash) != nil {
		w.WriteHeader(http.StatusUnprocessableEntity)
		return
	}
	x.latest[origin] = tlog.Tree{N: h.Size, Hash: h.Root}
	sig := x.signer.Cosign(h, time.Now())
	fmt.Fprintf(w, "— %s %s\n", sig.Name, sig.Base64)
}

func TestAWitnessOutside(t *testing.T) {
	t.Parallel()
	x := &witness{signer: seal.NewSigner("", "", [32]byte{9}), latest: map[string]tlog.Tree{}}
	x.signer.Name, x.signer.Outside = "witness.example/w1", true
	server := httptest.NewServer(x)
	t.Cleanup(server.Close)
	c := newCluster(t)
	c.pace.KeepInterval = 60 * time.Millisecond
	a, b := c.add("a").start(), c.add("b")
	key, err := seal.ParseKey(x.signer.String())
	b.must(err)
	b.outside = &Outside{URL: server.URL + "/prefix/", Key: key, Client: server.Client()}
	b.start()
	c.settle()
	c.eventually("b reports what the witness lacks", func() bool {
		return strings.Contains(b.pass(b.Timing.UncosignedTimeout), "can't be sent to the witness witness.example/w1: "+a.key.Log(seal.Events, 1).String()+": it does not know this log: send its operator the name, and the key "+a.key.String())
	})
	x.mu.Lock()
	for _, k := range keysOf(a, b) {
		v, err := note.NewVerifier(k.String())
		a.must(err)
		x.keys = append(x.keys, v)
	}
	x.mu.Unlock()
	for i := range 4 {
		if i == 3 { // the witness knows less than b thinks
			x.mu.Lock()
			clear(x.latest)
			x.mu.Unlock()
		}
		if a.recordOperation("jane"); i == 2 { // then it does not know what the witness has seen
			b.stop()
			b.start()
		}
		seq, _ := a.Events.Head()
		c.eventually("b shows it the log of a", func() bool {
			x.mu.Lock()
			defer x.mu.Unlock()
			return x.latest[a.key.Log(seal.Events, 1).String()].N >= int64(seq) && (i == 0 || x.proofs > 0)
		})
	}
	c.eventually("the alarm is over", func() bool { return !strings.Contains(b.faultText(), "heads-unsent") })
	for _, keys := range [][]seal.Key{keysOf(a, b), append(keysOf(a, b), key)} {
		r, _ := b.proven(keys)
		if counts := slices.ContainsFunc(r.Logs, func(l archive.LogReport) bool { return l.Member == "a" && slices.Contains(l.Cosigners, key.Name) }); counts != (len(keys) == 3) {
			t.Errorf("with %d keys: %+v", len(keys), r.Logs)
		}
	}
}
