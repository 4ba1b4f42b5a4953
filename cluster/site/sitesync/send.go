package sitesync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

const progressInterval = 10 * time.Second

var (
	errGone    = errors.New("it can't be read")
	errNoBase  = errors.New("the other site can't continue the series")
	errNotMine = errors.New("this host is no longer responsible for sending it")
)

// sender returns the host that sends a guest's backup, or "".
func (l *client) sender(guest string, b *backupplan.Backup) string {
	a, exists := l.deps.Node.Guest(guest)
	if !exists {
		return ""
	}
	return site.Sender(b, a.Spec.Hosts, l.alive)
}

// startTransfers starts a transfer for each guest that needs one.
func (l *client) startTransfers(ctx context.Context) {
	l.countSenders()
	if l.startUpdates(ctx); !l.to.Retains() {
		return
	}
	for _, guest := range l.guests(l.to) {
		if l.pending(guest) == nil {
			continue
		}
		if _, active := l.active.LoadOrStore(guest, nil); !active {
			go func() {
				defer l.active.Delete(guest)
				task := l.deps.Operators.Start(ctx, tasks.SiteCopy.Task("send-to-site", guest, l.to.Name))
				task.End(l.transfer(ctx, task, guest))
				l.changed.Store(true)
			}()
		}
	}
}

// pending returns the backup of a guest that this host has to send, or nil.
func (l *client) pending(guest string) *backupplan.Backup {
	a, exists := l.deps.Node.Guest(guest)
	if !exists {
		return nil
	}
	r := l.record(l.to, guest)
	last := l.deps.Backups.State(&a).Planned
	if r.TakenOver && r.IsKept(&a) { // it has moved there
		return nil
	}
	if last != nil && last.PredatesName(&a) {
		last = nil
	}
	if b := r.Next(last); b != nil && l.mine(guest, b) {
		return b
	}
	return nil
}

// transfer sends a guest's pending backup, and retries with backoff.
func (l *client) transfer(ctx context.Context, task *operations.Task, guest string) (err error) {
	for retry := (backoff{}); throttle.Sleep(ctx, retry.pause); retry = retry.longer(maxBackoff) {
		b := l.pending(guest)
		if b == nil || !slices.Contains(l.guests(l.to), guest) {
			return cmp.Or(err, errNotMine)
		}
		l.awaitStandby(ctx, guest, b)
		err = l.send(ctx, task, guest, b)
		if err == nil || ctx.Err() != nil || errors.Is(err, errNotMine) {
			return err
		}
		task.Progress(0, 0, "retrying: "+err.Error())
		l.fail(ctx, guest, b, err)
	}
	return ctx.Err()
}

// fail records in the cluster why a backup has not arrived.
func (l *client) fail(ctx context.Context, guest string, b *backupplan.Backup, why error) {
	var refusal refusedError
	errors.As(why, &refusal)
	damaged := refusal.Damaged || errors.Is(why, backupstore.ErrDamaged) // decryption finds it before the receiver can
	err := l.update(ctx, l.to, guest, func(r *site.Record) {
		text := textfmt.Short(why.Error(), maxErrorLength)
		a, _ := l.deps.Node.Guest(guest)
		taken := !r.TakenOver && refusal.Covers(guest, *r) && l.covers(l.to, &a)
		if r.Error == "" || taken {
			l.note(l.to, guest, "failed", map[string]any{"error": text})
		}
		if taken {
			l.noteTakenOver(guest, *r, refusal.Answer)
		}
		r.Error, r.TakenOver = text, r.TakenOver || taken
		if damaged {
			r.Done, r.Base = b.At, nil
		}
		if refusal.Damaged || errors.Is(why, errGone) { // the plan's next backup takes its place
			r.Sending, r.Bytes, r.OfBytes = nil, 0, 0
		}
	})
	if err == nil && damaged {
		err = l.renew(ctx, guest, func(last *backupplan.Backup) bool { return last.Directory == b.Directory })
	}
	if err != nil {
		l.deps.Log.Info("a failed site copy could not be recorded", zap.String("guest", guest), zap.NamedError("why", why), zap.Error(err))
	}
}

// gone marks the error of reading a backup as permanent, unless its storage has failed.
func (l *client) gone(b *backupplan.Backup, err error) error {
	if backupstore.IsUnreadable(err) {
		return err
	}
	return fmt.Errorf("%s on %s: %w: %w", b.Directory, l.deps.Config.Name, errGone, err)
}

// images are the files of one copy.
type images interface {
	Read(piece backupstore.ManifestImage, data []byte, at int64) error
	NewDeltaEncoder(piece backupstore.ManifestImage, at int64) (*backupstore.DeltaEncoder, error)
}

// storedImages are those of a backup in a qcow2 chain.
type storedImages struct {
	backupstore.Manifest
	dir  fsproxy.Dir
	keys encryption.Keys
}

func (s storedImages) Read(piece backupstore.ManifestImage, data []byte, at int64) error {
	return s.ReadImage(s.dir, piece, data, at, s.keys)
}

func (s storedImages) NewDeltaEncoder(piece backupstore.ManifestImage, at int64) (*backupstore.DeltaEncoder, error) {
	return backupstore.NewDeltaEncoder(s.dir, s.Manifest, piece, at, s.keys)
}

// send sends a backup to the site.
func (l *client) send(ctx context.Context, task *operations.Task, guest string, b *backupplan.Backup) (err error) {
	dir, err := l.deps.Config.OpenTarget(ctx, b.Directory)
	if err != nil {
		return l.gone(b, err)
	}
	defer dir.Close()
	defer func() { err = cmp.Or(dir.Err(), err) }() // the backup is neither gone nor damaged then
	packed, err := backupstore.IsPacked(dir, guest, b.Number)
	if err != nil {
		return l.gone(b, err)
	}
	if !packed {
		return l.sendChain(ctx, task, dir, guest, b)
	}
	if err = l.sendPacked(ctx, task, dir, guest, b, l.record(l.to, guest).Base); errors.Is(err, errNoBase) {
		if err = l.update(ctx, l.to, guest, func(r *site.Record) { r.Base = nil }); err == nil {
			err = l.sendPacked(ctx, task, dir, guest, b, nil)
		}
	}
	if errors.Is(err, backupstore.ErrDamaged) {
		l.deps.Catalog.Refresh(guest)
	}
	return err
}

// sendPacked sends the changes since base, or with a nil base the first copy of a series. Backups in between are skipped.
func (l *client) sendPacked(ctx context.Context, task *operations.Task, dir fsproxy.Dir, guest string, b *backupplan.Backup, base *site.Base) error {
	c, err := backupstore.Convert(dir, b.Directory, guest, b.Number, base, l.deps.Keyring.Keys())
	if err != nil {
		return l.gone(b, err)
	}
	defer c.Close()
	a, err := l.deliver(ctx, task, c, b, c.Manifest)
	refusal, _ := errors.AsType[refusedError](err)
	switch {
	case c.Number > 1 && (refusal.Damaged || err == nil && a.Has < c.Number):
		return errNoBase
	case err != nil:
		return err
	}
	return l.arrived(ctx, b, b.Number, c.Manifest, &c.Sent, a.Newest)
}

// sendChain sends a backup in a qcow2 chain, after the earlier ones that the site lacks.
func (l *client) sendChain(ctx context.Context, task *operations.Task, dir fsproxy.Dir, guest string, b *backupplan.Backup) error {
	for number := b.Number; ; {
		p, err := backupstore.NewManifest(dir, guest, number, l.deps.Keyring.Keys())
		if err != nil {
			return l.gone(b, err)
		}
		a, err := l.deliver(ctx, task, storedImages{p, dir, l.deps.Keyring.Keys()}, b, p)
		if err != nil {
			return err
		}
		if a.Has >= number {
			if err := l.arrived(ctx, b, number, p, nil, a.Newest); err != nil || number == b.Number {
				return err
			}
		}
		number = min(a.Has, b.Number-1) + 1
	}
}

// deliver offers and uploads a copy, until the site answers that it has the copy, or lacks earlier ones of its series.
func (l *client) deliver(ctx context.Context, task *operations.Task, from images, b *backupplan.Backup, p backupstore.Manifest) (Answer, error) {
	offer, err := json.Marshal(p)
	if err != nil {
		return Answer{}, err
	}
	for busy := time.Duration(0); l.mine(p.Guest, b); {
		a, err := l.ask(ctx, "offer", offer)
		if a.Busy { // a large copy takes hours to inspect: leave the link to the other guests
			throttle.Sleep(ctx, busy)
			busy = min(2*busy+requestGap, lockTimeout)
			continue
		}
		if busy = 0; err != nil || a.Has >= 0 && a.Has != p.Number-1 {
			return a, err
		}
		if err := l.upload(ctx, task, from, b, p, a); err != nil {
			return a, err
		}
	}
	return Answer{}, errNotMine
}

func (l *client) mine(guest string, b *backupplan.Backup) bool {
	return l.isCurrent(l.to) && l.sender(guest, b) == l.deps.Config.Name
}

// arrived records a complete copy in the cluster, which is of b or of an earlier backup in its chain.
func (l *client) arrived(ctx context.Context, b *backupplan.Backup, number int, p backupstore.Manifest, base *site.Base, newest time.Time) error {
	guest := p.Guest
	l.note(l.to, guest, "sent", map[string]any{"path": b.Directory, "number": number})
	a, _ := l.deps.Node.Guest(guest)
	return l.update(ctx, l.to, guest, func(r *site.Record) {
		r.Created, r.Series, r.Base, r.Time, r.Sending = a.Created, p.Series, base, newest, b
		r.Error, r.Bytes, r.OfBytes, r.Done, r.Listed, r.Renewed = "", 0, 0, time.Time{}, "", time.Time{}
		if number == b.Number {
			r.Sending, r.Done = nil, b.At
		}
	})
}

// checkEncrypts refuses a receiver that would store this cluster's data in plaintext. Images travel decrypted, inside TLS.
func (s *Sites) checkEncrypts(a Answer) error {
	if s.deps.Keyring.Keys().Enabled() && !a.Encrypts {
		return errors.New("the other site would store the copies unencrypted: run `pollux encryption enable` there")
	}
	return nil
}
