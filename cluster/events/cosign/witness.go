package cosign

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Outside is an external witness that implements c2sp.org/tlog-witness. It learns sizes and hashes, but no records.
type Outside struct {
	URL    string // its submission prefix
	Key    seal.Key
	Client *http.Client
}

// maxWitnessResponse bounds the witness's response, in bytes.
const maxWitnessResponse = 16 << 10

// runExternalWitness has the witness cosign all current logs, including other members', so that no member can withhold
// its own.
func (n *Cosigner) runExternalWitness(ctx context.Context) {
	shown := map[seal.Name]int64{}
	for rest := n.Timing.KeepInterval / 120; throttle.Sleep(ctx, rest); {
		var errs []error
		for _, b := range n.sealedLogs() {
			if s := b.state(); n.isCurrent(b) && s.size() > shown[b.name] {
				size, err := n.witness(ctx, b, s, shown[b.name])
				if err != nil {
					errs = append(errs, fmt.Errorf("%s: %w", b.name, err))
					continue
				}
				shown[b.name] = size
			}
		}
		if rest = n.Timing.KeepInterval; len(errs) > 0 {
			rest /= 12
		}
		if ctx.Err() == nil {
			n.Unsent("the witness "+n.Outside.Key.Name, errors.Join(errs...))
		}
	}
}

// witness has the head of a state cosigned, and keeps the result. old is the size that the witness is believed to know.
// It returns the size that the witness now knows.
func (n *Cosigner) witness(ctx context.Context, b *sealedLog, s *state, old int64) (int64, error) {
	bare, _ := s.head.Cosigners(nil)
	for range 3 { // other members submit the same log
		body := fmt.Appendf(nil, "old %d\n", old)
		if old > 0 && old < bare.Size {
			proof, err := tlog.ProveTree(bare.Size, old, seal.Hashes(b.records(s, 0)))
			if err != nil {
				return 0, err
			}
			for _, h := range proof {
				body = fmt.Appendln(body, h)
			}
		}
		status, answer, err := n.Outside.post(ctx, append(append(body, '\n'), bare.Bytes()...))
		if err != nil {
			return 0, err
		}
		switch size, bad := strconv.ParseInt(strings.TrimSpace(string(answer)), 10, 64); {
		case status == http.StatusOK:
			h, err := seal.ParseHead(append(bare.Bytes(), answer...))
			if err == nil {
				h, _ = h.Cosigners([]seal.Key{n.Outside.Key})
			}
			if err != nil || !h.IsCosigned() {
				return 0, errors.New("its response has no cosignature by events.witness_key")
			}
			return h.Size, b.keepHead(h)
		case status == http.StatusNotFound, status == http.StatusForbidden:
			return 0, fmt.Errorf("it does not know this log: send its operator the name, and the key %s", b.key)
		case status != http.StatusConflict || bad != nil || size < 0 || size == old:
			return 0, fmt.Errorf("it returns %d %s; if this persists, it has seen other records of this log", status, textfmt.Short(strings.TrimSpace(string(answer)), 100))
		case size > bare.Size:
			return 0, fmt.Errorf("it has seen %d records, and %s holds %d", size, n.Member, bare.Size)
		default:
			old = size
		}
	}
	return 0, errors.New("it reports a different size each time")
}

func (o *Outside) post(ctx context.Context, body []byte) (status int, answer []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(o.URL, "/")+"/add-checkpoint", bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	resp, err := o.Client.Do(r)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	answer, err = io.ReadAll(io.LimitReader(resp.Body, maxWitnessResponse))
	return resp.StatusCode, answer, err
}
