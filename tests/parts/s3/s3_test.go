package s3

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/s3dir"
	"github.com/pollux-ha/pollux/tests/parts"
)

const folder = "g.0001.2026-12-01"

var check = backupstoretest.Check

// folders opens a new session.
func folders(t *testing.T, store s3dir.Store) backupstore.Folders {
	return backupstore.Folders{Dir: backupstoretest.Must(s3dir.Open(t.Context(), store, "some/prefix")), Owner: backupstore.Owner{Guest: "g"}}
}

func backUp(f backupstore.Folders, disk []byte, lock time.Duration) error {
	set, err := backupstore.Begin(backupstoretest.Must(f.Dir.OpenRoot(folder)), []string{"g-disk0"})
	if err != nil {
		return err
	}
	defer set.Close()
	set.Pack(lock)
	if err = cmp.Or(set.Describe(backupstore.Description{}), set.Resize(0, int64(len(disk))), set.WriteAt(0, disk, 0)); err == nil {
		_, err = set.Finish(0)
	}
	return err
}

func restores(t *testing.T, store s3dir.Store, number int, want []byte) {
	t.Helper()
	w := backupstoretest.Must(backupstore.OpenBackup(backupstoretest.Must(folders(t, store).Dir.OpenRoot(folder)), "g", number, backupstore.Folders{}.Keys))
	defer w.Close()
	got := make([]byte, len(want))
	if _, err := w.Disks["disk0"].ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("backup %d has other data: %v", number, err)
	}
}

func randomDisk(size int) []byte {
	disk := make([]byte, size)
	rand.Read(disk)
	return disk
}

// The first backup has no lock. The second one's covers its data all the same, and a longer lock is extended to both.
func TestALockCoversOlderData(t *testing.T) {
	s, disk := Start(t), randomDisk(1<<20)
	backupstoretest.Must(folders(t, s.Store).Add(nil, "2026-12-01"))
	check(backUp(folders(t, s.Store), disk, 0))
	for i, lock := range []time.Duration{time.Hour, time.Hour, 100 * time.Hour} {
		disk[i<<16]++
		began := time.Now()
		check(backUp(folders(t, s.Store), disk, lock))
		for _, v := range s.Versions(t) {
			if !strings.Contains(v.Key, "g-disk0") {
				continue
			}
			headers := backupstoretest.Must(s.Client.StatObject(t.Context(), s.Bucket, v.Key, minio.StatObjectOptions{VersionID: v.VersionID})).Metadata
			until, err := time.Parse(time.RFC3339, headers.Get("X-Amz-Object-Lock-Retain-Until-Date"))
			if err != nil || headers.Get("X-Amz-Object-Lock-Mode") != "COMPLIANCE" || until.Before(began.Add(lock-parts.WaitTimeout)) || until.After(time.Now().Add(lock+lock/4+time.Second)) {
				t.Fatalf("after backup %d, %s is locked until %v: %v", i+2, v.Key, until, err)
			}
		}
	}
	if err := folders(t, s.Store).RemovePoints(folder, []int{2}); !errors.Is(err, fsproxy.ErrRetained) {
		t.Errorf("deleting a locked backup: %v", err)
	}
	s.Wipe(t)
	restores(t, s.Store, 4, disk)
}

// Retention frees all versions, in buckets with and without versioning, once the locks have ended.
func TestPruningFreesTheBucket(t *testing.T) {
	versioning, noVersioning := Start(t), startIn(t, t.TempDir())
	for _, c := range []struct {
		server Server
		bucket string
		lock   time.Duration
	}{{versioning, "locked", 2 * time.Second}, {versioning, "plain", 0}, {noVersioning, "plain", 0}} {
		s, bucket, lock := c.server, c.bucket, c.lock
		s.Bucket = bucket
		if err := folders(t, s.Store).Dir.(fsproxy.Retainer).CheckRetain(); (err == nil) != (lock > 0) {
			t.Errorf("%s: %v", bucket, err)
		}
		backupstoretest.Must(folders(t, s.Store).Add(nil, "2026-12-01"))
		var disk []byte
		for range 2 {
			disk = randomDisk(1 << 20)
			check(backUp(folders(t, s.Store), disk, lock))
			check(folders(t, s.Store).Verify(t.Context(), folder))
		}
		prune := func(what string, do func(backupstore.Folders) error, left int) {
			for end := time.Now().Add(parts.WaitTimeout); len(s.Versions(t)) != left; time.Sleep(100 * time.Millisecond) {
				if err := do(folders(t, s.Store)); err != nil && !errors.Is(err, fsproxy.ErrRetained) || time.Now().After(end) {
					t.Fatalf("%s in %s: %v; left: %d", what, bucket, err, len(s.Versions(t)))
				}
			}
		}
		// What stays is the label, and the index, the pack and the verification result of one backup.
		prune("one backup", func(f backupstore.Folders) error { return cmp.Or(f.RemovePoints(folder, []int{1}), f.Collect(folder)) }, 4)
		restores(t, s.Store, 2, disk)
		prune("the folder", func(f backupstore.Folders) error { return f.Remove(folder) }, 0)
	}
}

func TestListingsArePaged(t *testing.T) {
	s := Start(t)
	var puts errgroup.Group
	puts.SetLimit(4)
	for i := range 1050 {
		puts.Go(func() error {
			_, err := s.Client.PutObject(t.Context(), s.Bucket, fmt.Sprintf("some/prefix/%04d", i), strings.NewReader("x"), 1, minio.PutObjectOptions{SendContentMd5: true})
			return err
		})
	}
	check(puts.Wait())
	if entries, err := fs.ReadDir(folders(t, s.Store).Dir.FS(), "."); err != nil || len(entries) != 1050 {
		t.Errorf("%d entries, %v", len(entries), err)
	}
}

// flaky forwards connections, and cuts one whenever a number of bytes has passed in either direction.
func flaky(t *testing.T, to string, every int64, cuts *atomic.Int64) (address string) {
	l := backupstoretest.Must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	var passed atomic.Int64
	forward := func(to, from net.Conn) {
		defer to.Close()
		defer from.Close()
		for {
			n, err := io.CopyN(to, from, 32<<10)
			if all := passed.Add(n); err != nil {
				return
			} else if all/every != (all-n)/every {
				cuts.Add(1)
				return
			}
		}
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", to)
			if err != nil {
				client.Close()
				continue
			}
			go forward(server, client)
			go forward(client, server)
		}
	}()
	return l.Addr().String()
}

func TestLostConnectionsAreRetried(t *testing.T) {
	s, cuts := Start(t), new(atomic.Int64)
	store := s.Store
	store.Endpoint = "https://" + flaky(t, strings.TrimPrefix(s.Endpoint, "https://"), 3<<20, cuts)
	backupstoretest.Must(folders(t, store).Add(nil, "2026-12-01"))
	for number := 1; number <= 6; number++ {
		disk := randomDisk(1 << 20)
		check(backUp(folders(t, store), disk, time.Hour))
		restores(t, store, number, disk)
	}
	if cuts.Load() < 3 {
		t.Errorf("only %d connections were cut", cuts.Load())
	}
	// No attempt gets through. That says nothing about the backups, and harms none.
	if err := backUp(folders(t, store), randomDisk(4<<20), time.Hour); !backupstore.IsUnreadable(err) {
		t.Errorf("a backup that can't be sent: %v", err)
	}
	points, err := folders(t, s.Store).VerifiedPoints(t.Context(), folder, 0)
	if err != nil || len(points) != 6 || points[5].Damage != "" {
		t.Errorf("%+v, %v", points, err)
	}
}

// Each mistake is explained, and none looks like an empty or a damaged directory.
func TestWrongSettings(t *testing.T) {
	s, dir := Start(t), t.TempDir()
	t.Setenv("AWS_ACCESS_KEY_ID", "pollux")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "se=cret")
	file := func(text string, mode os.FileMode) string {
		name := dir + "/" + rand.Text()
		check(os.WriteFile(name, []byte(text), mode))
		return name
	}
	for want, change := range map[string]func(*s3dir.Store){
		"unknown authority": func(s *s3dir.Store) { s.CAFile = file(parts.Certificate(t, dir, net.IPv4(127, 0, 0, 1)), 0o600) },
		"no certificate":    func(s *s3dir.Store) { s.CAFile = file("", 0o600) },
		"does not exist":    func(s *s3dir.Store) { s.Bucket = "other" },
		"signature": func(s *s3dir.Store) {
			s.CredentialsFile = file("aws_access_key_id=pollux\naws_secret_access_key=x", 0o600)
		},
		"must have the lines": func(s *s3dir.Store) { s.CredentialsFile = file("", 0o600) },
		"chmod 600":           func(s *s3dir.Store) { s.CredentialsFile = file("", 0o644) },
		"no such file":        func(s *s3dir.Store) { s.CredentialsFile = dir + "/none" },
	} {
		store := s.Store
		change(&store)
		if _, err := s3dir.Open(t.Context(), store, ""); !backupstore.IsUnreadable(err) || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// More versions and delete markers than fit into one page of a listing lie on top of a locked index.
func TestALockedBackupOutlastsManyVersions(t *testing.T) {
	s, disk := Start(t), randomDisk(1<<20)
	backupstoretest.Must(folders(t, s.Store).Add(nil, "2026-12-01"))
	check(backUp(folders(t, s.Store), disk, time.Hour))
	s.Wipe(t)
	key := "some/prefix/" + folder + "/g-disk0.1.index"
	for range 520 {
		backupstoretest.Must(s.Client.PutObject(t.Context(), s.Bucket, key, strings.NewReader("junk"), 4, minio.PutObjectOptions{SendContentMd5: true}))
		check(s.Client.RemoveObject(t.Context(), s.Bucket, key, minio.RemoveObjectOptions{}))
	}
	restores(t, s.Store, 1, disk)
	if all, err := folders(t, s.Store).List(t.Context()); err != nil || len(all) != 1 || all[0].Backups != 1 {
		t.Errorf("the plan finds %+v: %v", all, err)
	}
}

// The bucket locks every new object for longer than the plan does. Only pruning has to wait.
func TestABucketWithADefaultRetention(t *testing.T) {
	s := Start(t)
	check(s.Client.SetObjectLockConfig(t.Context(), s.Bucket, new(minio.Compliance), new(uint(1)), new(minio.Days)))
	backupstoretest.Must(folders(t, s.Store).Add(nil, "2026-12-01"))
	for i, lock := range []time.Duration{0, time.Hour} {
		disk := randomDisk(1 << 20)
		check(backUp(folders(t, s.Store), disk, lock))
		for range 2 {
			check(folders(t, s.Store).Verify(t.Context(), folder))
		}
		restores(t, s.Store, i+1, disk)
	}
	if err := folders(t, s.Store).RemovePoints(folder, []int{1}); !errors.Is(err, fsproxy.ErrRetained) {
		t.Errorf("deleting a backup: %v", err)
	}
}

// A full server refuses a backup, but old ones can still be verified and deleted.
func TestAFullBucketCanBePruned(t *testing.T) {
	small := t.TempDir()
	if err := syscall.Mount("tmpfs", small, "tmpfs", 0, "size=6m"); err != nil {
		t.Skipf("needs to mount: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(small, syscall.MNT_DETACH) })
	s := startIn(t, small)
	s.Bucket = "plain"
	backupstoretest.Must(folders(t, s.Store).Add(nil, "2026-12-01"))
	for range 2 {
		check(backUp(folders(t, s.Store), randomDisk(2<<20), 0))
	}
	_ = os.WriteFile(small+"/rest", make([]byte, 6<<20), 0o600) // as much as fits
	f, disk := folders(t, s.Store), randomDisk(1<<20)
	if err := backUp(f, disk, 0); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("a backup to a full server: %v", err)
	}
	check(cmp.Or(f.Verify(t.Context(), folder), f.RemovePoints(folder, []int{1}), f.Collect(folder), backUp(f, disk, 0)))
	restores(t, s.Store, 3, disk)
}
