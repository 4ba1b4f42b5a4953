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

// SiteFiles locates a certificate that the site provides for this machine's API. Browsers trust it, unlike one from the
// cluster's CA.
type SiteFiles struct {
	Chain, Key string // paths of PEM files; one file may hold both
	Name       string // DNS name or IP address by which browsers reach the API
}

const (
	maxPEMBytes = 256 << 10
	// timestampGranularity is how old a file's last change must be before its timestamp can reveal the next one,
	// because file system clocks are coarse.
	timestampGranularity = time.Second
	// mismatchGrace is how long the two files may be unusable without an alarm. A renewal writes one after the other.
	mismatchGrace = 10 * time.Second
	// A certificate raises an alarm siteWarning before it expires, or in the last sixth of its lifetime if that is
	// shorter. Short-lived certificates are normally renewed when a third remains.
	siteWarning        = 30 * 24 * time.Hour
	siteWarningDivisor = 6
)

// Site is the certificate in SiteFiles. It reloads changed files, and keeps the last valid certificate. It is safe for
// concurrent use.
type Site struct {
	files    SiteFiles
	clock    func() time.Time
	reloader *cached.Value[struct{}] // checks whether the files have changed
	current  atomic.Pointer[tls.Certificate]

	loading     sync.Mutex // held while reading files, so that a hung disk blocks only loaders
	mu          sync.Mutex
	loaded      [2]fileStamp // the files that current came from; zero forces a reload
	failed      error        // why the files can't be used
	failedSince time.Time
}

// fileStamp identifies a version of a file, including its mode and owner.
type fileStamp struct{ device, inode, changed int64 }

// OpenSite reads the files. If they are unusable, Faults reports it and they are retried.
func OpenSite(f SiteFiles) *Site { return openSite(f, time.Now) }

func openSite(f SiteFiles, clock func() time.Time) *Site {
	s := &Site{files: f, clock: clock}
	s.reloader = cached.New(s.reloadIfChanged)
	s.reloader.Get()
	return s
}

// certificate returns the last valid certificate, or nil if there has been none.
func (s *Site) certificate() *tls.Certificate {
	s.reloader.Get()
	return s.current.Load()
}

func (s *Site) reloadIfChanged() (nothing struct{}) {
	s.loading.Lock()
	defer s.loading.Unlock()
	s.mu.Lock()
	read := s.loaded
	s.mu.Unlock()
	found, err := s.statFiles()
	if err == nil && found == read && found != [2]fileStamp{} {
		return nothing
	}
	var c *tls.Certificate
	if err == nil {
		c, err = s.load()
	}
	now := s.clock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loaded = [2]fileStamp{}
	if err != nil {
		if s.failed == nil {
			s.failedSince = now
		}
		s.failed = err
		return nothing
	}
	s.failed = nil
	s.current.Store(c)
	if latest := max(found[0].changed, found[1].changed); time.Since(time.Unix(0, latest)) > timestampGranularity {
		s.loaded = found
	}
	return nothing
}

func (s *Site) statFiles() (found [2]fileStamp, err error) {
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
		found[i] = fileStamp{int64(st.Dev), int64(st.Ino), st.Ctim.Nano()}
		if i == 1 && worldReadable(path, info) {
			return found, fmt.Errorf("the key in %s is world-readable and may be compromised: run `chmod 600 %s`, or get a certificate with a new key", path, textfmt.Shell(path))
		}
	}
	return found, nil
}

// worldReadable reports whether users other than the owner and group can read a file. It also checks the parent
// directories, because ACME clients restrict those instead of the key.
func worldReadable(path string, info fs.FileInfo) bool {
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
	chain, err := textfile.ReadFile(s.files.Chain, maxPEMBytes)
	if err != nil {
		return nil, err
	}
	key, err := textfile.ReadFile(s.files.Key, maxPEMBytes)
	if err != nil {
		return nil, err
	}
	return validateChain(s.files, chain, key, s.clock())
}

// Check rereads the files synchronously, and returns an error if they are unusable or do not cover the API's name.
func (s *Site) Check() error {
	s.reloadIfChanged()
	s.mu.Lock()
	err := s.failed
	s.mu.Unlock()
	if err != nil {
		return fmt.Errorf("the certificate for api_address can't be used: %w", err)
	}
	return s.checkName(s.current.Load())
}

// checkName returns an error if the certificate does not cover the name that browsers use.
func (s *Site) checkName(c *tls.Certificate) error {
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

// Faults returns the problems that need an operator's attention. Each keeps its subject as long as its cause lasts.
func (s *Site) Faults() (all []alarms.Fault) {
	if s == nil {
		return nil
	}
	s.reloader.Get()
	now, c := s.clock(), s.current.Load()
	s.mu.Lock()
	failed, since := s.failed, s.failedSince
	s.mu.Unlock()
	add := func(subject, text string) {
		all = append(all, alarms.Fault{Code: alarms.APICertificate, Subject: subject, Text: text})
	}
	switch {
	case c == nil && failed != nil:
		add("api certificate", fmt.Sprintf("the certificate for api_address can't be used: %v. Browsers get the cluster's own one, and warn", failed))
	case failed != nil && now.Sub(since) >= mismatchGrace:
		add("api certificate", fmt.Sprintf("the new certificate for api_address can't be used: %v. The old one stays in use until %s", failed, c.Leaf.NotAfter.UTC().Format(time.DateOnly)))
	}
	if c == nil {
		return all
	}
	if err := s.checkName(c); err != nil {
		add("api certificate names", err.Error())
	}
	end := c.Leaf.NotAfter
	if left := end.Sub(now); left <= 0 {
		add("api certificate ends", fmt.Sprintf("the certificate for api_address expired on %s, and browsers warn: renew %s, which is reloaded without a restart", end.UTC().Format(time.DateOnly), s.files.Chain))
	} else if left < min(siteWarning, end.Sub(c.Leaf.NotBefore)/siteWarningDivisor) {
		add("api certificate ends", fmt.Sprintf("the certificate for api_address expires on %s: renew %s, which is reloaded without a restart", end.UTC().Format(time.DateOnly), s.files.Chain))
	}
	return all
}
