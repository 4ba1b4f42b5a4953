package pki

import (
	"crypto/tls"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/internal/cached"
	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// SiteFiles say where a certificate lies that the site has for this machine's API. Browsers trust it, unlike one of the cluster's own CA.
type SiteFiles struct {
	Chain, Key string // paths of PEM files; one file may hold both
	Name       string // by which browsers reach the API: a DNS name, or an IP address
}

const (
	siteFileMax = 256 << 10 // bytes
	// settled is how long ago a file must have changed for its time to tell of the next change: clocks of file systems are coarse.
	settled = time.Second
	// patience is how long the two files may not fit each other. Who renews a certificate writes one after the other.
	patience = 10 * time.Second
	// siteWarning is the longest time before its end at which a certificate should have been replaced. What is good for a short time is
	// renewed when a third of that is left, so half of that third is the other limit.
	siteWarning  = 30 * 24 * time.Hour
	siteLastPart = 6
)

// Site is the certificate in SiteFiles. It takes up a new one by itself, and keeps the last good one. It is safe for concurrent use.
type Site struct {
	files  SiteFiles
	clock  func() time.Time
	newest *cached.Value[struct{}] // looks whether the files were changed
	now    atomic.Pointer[tls.Certificate]

	loading sync.Mutex // held while files are read: only that waits for a disk that hangs
	mu      sync.Mutex
	read    [2]stamp // what now was made of; zero: read them again
	failed  error    // why the files can't be used
	since   time.Time
}

// stamp tells two states of a file apart, its mode and its owner included.
type stamp struct{ device, inode, changed int64 }

// OpenSite reads the files. Where they can't be used, Troubles tells, and they are tried again.
func OpenSite(f SiteFiles) *Site { return openSite(f, time.Now) }

func openSite(f SiteFiles, clock func() time.Time) *Site {
	s := &Site{files: f, clock: clock}
	s.newest = cached.New(s.follow)
	s.newest.Get()
	return s
}

// certificate is the last good one; nil: there was none yet.
func (s *Site) certificate() *tls.Certificate {
	s.newest.Get()
	return s.now.Load()
}

// follow takes up the files if they have changed.
func (s *Site) follow() (nothing struct{}) {
	s.loading.Lock()
	defer s.loading.Unlock()
	s.mu.Lock()
	read := s.read
	s.mu.Unlock()
	found, err := s.look()
	if err == nil && found == read && found != [2]stamp{} {
		return nothing
	}
	var c *tls.Certificate
	if err == nil {
		c, err = s.load()
	}
	now := s.clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.read = [2]stamp{}
	if err != nil {
		if s.failed == nil {
			s.since = now
		}
		s.failed = err
		return nothing
	}
	s.failed = nil
	s.now.Store(c)
	if latest := max(found[0].changed, found[1].changed); time.Since(time.Unix(0, latest)) > settled {
		s.read = found
	}
	return nothing
}

func (s *Site) look() (found [2]stamp, err error) {
	for i, path := range []string{s.files.Chain, s.files.Key} {
		info, err := os.Stat(path)
		if err != nil {
			return found, err
		}
		if !info.Mode().IsRegular() {
			return found, fmt.Errorf("%s is not a file", path)
		}
		st, ok := info.Sys().(*syscall.Stat_t)
		if !ok {
			return found, fmt.Errorf("%s: its file system reports no modification time", path)
		}
		found[i] = stamp{int64(st.Dev), int64(st.Ino), st.Ctim.Nano()}
		if i == 1 && othersRead(path, info) {
			return found, fmt.Errorf("the key in %s is world-readable and may be compromised: run `chmod 600 %s`, or get a certificate with a new key", path, textfmt.Shell(path))
		}
	}
	return found, nil
}

// othersRead says whether users can read a file who are neither its owner nor of its group. ACME clients have closed the directory instead of
// the key.
func othersRead(path string, info fs.FileInfo) bool {
	if info.Mode()&0o004 == 0 {
		return false
	}
	path, err := filepath.EvalSymlinks(path)
	for dir := path; err == nil && dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		if above, err := os.Stat(dir); err == nil && above.Mode()&0o001 == 0 {
			return false
		}
	}
	return true
}

func (s *Site) load() (*tls.Certificate, error) {
	chain, err := textfile.ReadFile(s.files.Chain, siteFileMax)
	if err != nil {
		return nil, err
	}
	key, err := textfile.ReadFile(s.files.Key, siteFileMax)
	if err != nil {
		return nil, err
	}
	return judgeChain(s.files, chain, key, s.clock())
}

// Check says what is wrong with the files now. It waits for them.
func (s *Site) Check() error {
	s.follow()
	s.mu.Lock()
	err := s.failed
	s.mu.Unlock()
	if err != nil {
		return fmt.Errorf("the certificate for api_address can't be used: %w", err)
	}
	return s.covers(s.now.Load())
}

// covers says whether the certificate is for the name by which browsers come.
func (s *Site) covers(c *tls.Certificate) error {
	if c.Leaf.VerifyHostname(s.files.Name) == nil {
		return nil
	}
	all := append([]string{}, c.Leaf.DNSNames...)
	for _, ip := range c.Leaf.IPAddresses {
		all = append(all, ip.String())
	}
	has := "it has no subject alternative name, and browsers ignore the common name"
	if len(all) > 0 {
		has = "it is for " + textfmt.Text(strings.Join(all, ", "))
	}
	return fmt.Errorf("the certificate for api_address, %s, is not for %s, and browsers warn: %s; set api_name to the name that they use", s.files.Chain, s.files.Name, has)
}

// Troubles is what somebody should do something about, by subjects that stay the same for as long as the cause lasts.
func (s *Site) Troubles() (all []alarms.Trouble) {
	if s == nil {
		return nil
	}
	s.newest.Get()
	now, c := s.clock(), s.now.Load()
	s.mu.Lock()
	failed, since := s.failed, s.since
	s.mu.Unlock()
	add := func(subject, text string) {
		all = append(all, alarms.Trouble{Code: alarms.APICertificate, Subject: subject, Text: text})
	}
	switch {
	case c == nil && failed != nil:
		add("api certificate", fmt.Sprintf("the certificate for api_address can't be used: %v. Browsers get the cluster's own one, and warn", failed))
	case failed != nil && now.Sub(since) >= patience:
		add("api certificate", fmt.Sprintf("the new certificate for api_address can't be used: %v. The old one stays in use until %s", failed, c.Leaf.NotAfter.UTC().Format(time.DateOnly)))
	}
	if c == nil {
		return all
	}
	if err := s.covers(c); err != nil {
		add("api certificate names", err.Error())
	}
	end := c.Leaf.NotAfter
	if left := end.Sub(now); left <= 0 {
		add("api certificate ends", fmt.Sprintf("the certificate for api_address expired on %s, and browsers warn: renew %s, which is reloaded without a restart", end.UTC().Format(time.DateOnly), s.files.Chain))
	} else if left < min(siteWarning, end.Sub(c.Leaf.NotBefore)/siteLastPart) {
		add("api certificate ends", fmt.Sprintf("the certificate for api_address expires on %s: renew %s, which is reloaded without a restart", end.UTC().Format(time.DateOnly), s.files.Chain))
	}
	return all
}
