// Package keyring keeps the keys that encrypt backups, site copies and memory files.
//
// Raft replicates only public keys, so its log and the witness hold no secret. Each host stores the secrets in its
// state directory, and fetches those that it lacks from other hosts. A secret is durable on one host before its public
// key is proposed, and is never deleted.
package keyring

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// The calls between members. Only hosts may make SecretsCall.
const StatusCall, SecretsCall = "key-status", "key-secrets"

const (
	syncInterval = time.Second
	fetchTimeout = 3 * time.Second
	// currentFile has the current public key, for a daemon that has not caught up with Raft yet.
	currentFile = "current"
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config      *config.Config
	Role        pki.Role
	Node        *consensus.Node
	Peers       *peers.Client
	Supervisors *supervisor.Host
}

// Keyring holds the keys of one member.
type Keyring struct {
	deps    Deps
	writing sync.Mutex
	stored  atomic.Pointer[encryption.Keys]
	failure atomic.Pointer[error] // of the last sync
}

// document is the replicated list of keys.
type document struct {
	Current encryption.PublicKey `json:"current,omitempty"`
	Keys    []entry              `json:"keys"`
}

// Level keeps earlier versions out of the cluster: they would write plaintext.
func (document) Level() int { return 4 }

type entry struct {
	Public encryption.PublicKey `json:"public"`
	Added  time.Time            `json:"added"`
}

func (d document) has(key encryption.PublicKey) bool {
	return slices.ContainsFunc(d.Keys, func(e entry) bool { return e.Public == key })
}

// Open reads the stored keys.
func Open(p Deps) *Keyring {
	k, keys := &Keyring{deps: p}, encryption.ReadDir(p.Config.KeysDir())
	current, _ := os.ReadFile(filepath.Join(p.Config.KeysDir(), currentFile)) // absent until encryption is enabled
	keys.Current = encryption.PublicKey(current)
	k.stored.Store(&keys)
	return k
}

func (k *Keyring) document() (document, docstore.Document) {
	posted := k.deps.Node.Document("encryption", "keys")
	d, _ := docstore.Read[document](posted) // absent until a key is added
	return d, posted
}

// Keys returns this host's keys. It does no I/O. A nil Keyring has none.
func (k *Keyring) Keys() encryption.Keys {
	if k == nil {
		return encryption.Keys{}
	}
	keys := *k.stored.Load()
	if k.deps.Node.Current() || !keys.Enabled() {
		d, _ := k.document()
		keys.Current = d.Current
	}
	return keys
}

// store makes more secrets durable, and the current public key.
func (k *Keyring) store(more encryption.Keys) error {
	k.writing.Lock()
	defer k.writing.Unlock()
	was, now, files := k.stored.Load(), k.Keys().With(more), map[string]string{}
	for _, key := range more.Public() {
		files[key.ID()+".key"] = more.Secret(key)
	}
	if now.Current != was.Current {
		files[currentFile] = string(now.Current)
	}
	dir := k.deps.Config.KeysDir()
	for name, text := range files {
		if err := cmp.Or(durable.MkdirAll(dir, 0o700), durable.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)); err != nil {
			return fmt.Errorf("store the encryption keys: %w", err)
		}
	}
	k.stored.Store(&now)
	return nil
}

// Run keeps a host's keys complete until ctx ends.
func (k *Keyring) Run(ctx context.Context) {
	for more := true; more; more = throttle.Sleep(ctx, syncInterval) {
		err := k.sync(ctx)
		k.failure.Store(&err)
	}
}

// missing lists the cluster's keys that this host lacks.
func (k *Keyring) missing() (keys []encryption.PublicKey) {
	d, _ := k.document()
	for _, e := range d.Keys {
		if !k.stored.Load().Has(e.Public) {
			keys = append(keys, e.Public)
		}
	}
	return keys
}

// sync fetches missing secrets from the first host that has them.
func (k *Keyring) sync(ctx context.Context) error {
	wanted := k.missing()
	if err := k.store(encryption.Keys{}); err != nil || len(wanted) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	hosts := slices.DeleteFunc(k.hosts(), func(host string) bool { return host == k.deps.Config.Name })
	answers := make(chan encryption.Keys, len(hosts))
	for _, host := range hosts {
		go func() {
			var text string
			_ = k.deps.Peers.Ask(ctx, host, SecretsCall, wanted, &text) // the next sync asks again
			keys, _ := encryption.Parse(text)
			answers <- keys
		}()
	}
	for range hosts {
		err := k.store(<-answers)
		if wanted := k.missing(); err != nil || len(wanted) == 0 {
			return err
		}
	}
	return fmt.Errorf("no reachable host has encryption key %s: start a host that has it, or pass its recovery key file to `pollux encryption add-key`", cmp.Or(append(k.missing(), wanted...)...).ID())
}

func (k *Keyring) hosts() (names []string) {
	for _, m := range k.deps.Node.Members() {
		if m.Role == pki.RoleHost {
			names = append(names, m.Name)
		}
	}
	return names
}

// AnswerSecrets gives another host the secrets of some keys, as a key file.
func (k *Keyring) AnswerSecrets(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var wanted []encryption.PublicKey
	err := json.Unmarshal(body, &wanted)
	text := ""
	for _, key := range wanted[:min(len(wanted), encryption.MaxKeys)] {
		text += k.stored.Load().Secret(key)
	}
	return text, err
}

// Faults reports keys that this host could not fetch or store.
func (k *Keyring) Faults() []alarms.Fault {
	if err := k.failure.Load(); err != nil && *err != nil {
		return []alarms.Fault{{Code: alarms.EncryptionKey, Subject: "encryption keys", Text: "backups, restores and resumes may fail here: " + (*err).Error()}}
	}
	return nil
}
