package keyring

import (
	"context"
	"time"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// Purpose is the reason for giving keys to the cluster.
type Purpose int

// The values of Purpose.
const (
	Add    Purpose = iota // only to read existing files
	Enable                // as the first current key
	Rotate                // as the next one
)

// with returns the document after a change.
func (d document) with(purpose Purpose, keys []encryption.PublicKey, now time.Time) (document, error) {
	switch {
	case purpose == Add:
	case len(keys) != 1:
		return d, errdefs.Errorf("the file has %d keys: give only the one for new backups, and the others to `pollux encryption add-key`", len(keys))
	case purpose == Enable && d.Current != "" && d.Current != keys[0]:
		return d, errdefs.Errorf("encryption is already enabled, with key %s: `pollux encryption rotate` changes the key", d.Current.ID())
	case purpose == Rotate && d.Current == "":
		return d, errdefs.Errorf("encryption is not enabled: run `pollux encryption enable`")
	case purpose == Rotate && d.has(keys[0]):
		return d, errdefs.Errorf("the cluster already has key %s: create another with `pollux encryption new-key`", keys[0].ID())
	default:
		d.Current = keys[0]
	}
	for _, key := range keys {
		if !d.has(key) {
			d.Keys = append(d.Keys, entry{key, now.UTC().Truncate(time.Second)})
		}
	}
	if len(d.Keys) > encryption.MaxKeys {
		return d, errdefs.Errorf("a cluster may have at most %d keys", encryption.MaxKeys)
	}
	return d, nil
}

// Prepare checks a change, and returns the function that makes it.
func (k *Keyring) Prepare(ctx context.Context, purpose Purpose, keys encryption.Keys) (func(operator string) error, error) {
	if k.deps.Role != pki.RoleHost {
		return nil, errdefs.Errorf("a witness holds no encryption keys: run this command on a host")
	}
	before, posted := k.document()
	after, err := before.with(purpose, keys.Public(), time.Now())
	if err == nil && purpose == Enable && before.Current == "" {
		err = k.checkHosts(ctx)
	}
	return func(operator string) error {
		if err := k.store(keys); err != nil {
			return err
		}
		return k.deps.Node.Post(ctx, posted, after, operator)
	}, err
}

// checkHosts refuses while a host or a process would keep writing plaintext.
func (k *Keyring) checkHosts(ctx context.Context) error {
	for _, h := range k.askHosts(ctx) {
		if h.err != nil {
			return errdefs.Errorf("%s is unreachable, and could keep writing unencrypted files: start it, or remove it from the cluster", h.host)
		}
		if len(h.Outdated) > 0 {
			return errdefs.Errorf("a guest's process on %s runs an earlier version without encryption: upgrade it with `pollux guest renew %s`", h.host, textfmt.Shell(h.Outdated[0]))
		}
	}
	return nil
}
