package keyring

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/storage/encryption"
)

const statusTimeout = fetchTimeout + 2*time.Second

// hostStatus is a host's answer to StatusCall.
type hostStatus struct {
	Missing []encryption.PublicKey `json:"missing,omitempty"`
	// Outdated are the guests whose processes can't encrypt.
	Outdated []string `json:"outdated,omitempty"`

	host string
	err  error
}

// AnswerStatus brings this host up to a version of the document, and reports on it.
func (k *Keyring) AnswerStatus(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var version uint64
	if err := json.Unmarshal(body, &version); err != nil {
		return nil, err
	}
	if err := k.deps.Node.WaitApplied(ctx, version); err != nil {
		return nil, err
	}
	return k.ownStatus(ctx), nil
}

func (k *Keyring) ownStatus(ctx context.Context) (s hostStatus) {
	_ = k.sync(ctx) // Missing shows the result
	s.Missing = k.missing()
	for _, p := range k.deps.Supervisors.Processes() {
		if p.Ready() && !p.Supports(ipc.CapMemoryEncryption) {
			s.Outdated = append(s.Outdated, p.Guest)
		}
	}
	return s
}

func (k *Keyring) askHosts(ctx context.Context) []hostStatus {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	_, posted := k.document()
	hosts := k.hosts()
	all := make([]hostStatus, len(hosts))
	var asking sync.WaitGroup
	for i, host := range hosts {
		asking.Go(func() {
			if host == k.deps.Config.Name {
				all[i] = k.ownStatus(ctx)
			} else {
				all[i].err = k.deps.Peers.Ask(ctx, host, StatusCall, posted.Version, &all[i])
			}
			all[i].host = host
		})
	}
	asking.Wait()
	return all
}

// Status lists the keys, after each reachable host has tried to fetch them.
func (k *Keyring) Status(ctx context.Context) (s hostinfo.Encryption) {
	d, _ := k.document()
	for _, e := range d.Keys {
		s.Keys = append(s.Keys, hostinfo.EncryptionKey{ID: e.Public.ID(), Added: e.Added, Current: e.Public == d.Current})
	}
	if s.Enabled = d.Current != ""; len(d.Keys) == 0 {
		return s
	}
	for _, h := range k.askHosts(ctx) {
		if h.err != nil {
			s.Unreachable = append(s.Unreachable, h.host)
			s.Warnings = append(s.Warnings, h.host+" is unreachable, and gets any new key only when it returns")
		}
		for i, e := range d.Keys {
			if slices.Contains(h.Missing, e.Public) {
				s.Keys[i].MissingOn = append(s.Keys[i].MissingOn, h.host)
			}
		}
	}
	return s
}
