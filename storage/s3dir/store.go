// Package s3dir presents a prefix of an S3 bucket as a directory for backups. Files are written once and as a whole, and
// directories exist only as prefixes.
//
// Object Lock protects a version, but anybody with the credentials can hide that behind a newer one or a delete marker.
// So a file is always the oldest version of its key, delete markers are ignored, and deleting removes every version.
//
// The client talks only to the configured endpoint, with the credentials of the configured file.
package s3dir

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/pollux-ha/pollux/internal/textfile"
)

const (
	maxCredentialsBytes, maxCABytes = 64 << 10, 1 << 20
	// stallTimeout ends a connection that has neither sent nor received anything.
	stallTimeout = time.Minute
	// giveUpAfter ends the retries of requests that time out.
	giveUpAfter = 3 * stallTimeout
	// attempts is how often a request is made. Together the pauses take about 5 seconds.
	attempts = 10
)

// Store is the configuration of a bucket.
type Store struct {
	// Endpoint is the server's URL, such as https://s3.example.org:9000.
	Endpoint string `toml:"endpoint"`
	Bucket   string `toml:"bucket"`
	// Region is the one that requests are signed for. The default is us-east-1.
	Region string `toml:"region,omitempty"`
	// CredentialsFile has the lines aws_access_key_id=... and aws_secret_access_key=...
	CredentialsFile string `toml:"credentials_file"`
	// CAFile replaces the system's certificate authorities.
	CAFile string `toml:"ca_file,omitempty"`
	// QuotaMiB is the bucket's capacity, for estimates and alarms. It is not enforced. 0 means that it is unknown.
	QuotaMiB uint32 `toml:"quota_mib,omitempty"`
}

// Validate checks the settings without reading any file.
func (s Store) Validate() error {
	u, err := url.Parse(s.Endpoint)
	switch {
	case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || strings.TrimSuffix(s.Endpoint, "/") != u.Scheme+"://"+u.Host:
		return errors.New(`endpoint must be a URL without a user or a path, like "https://s3.example.org:9000"`)
	case s3utils.CheckValidBucketNameStrict(s.Bucket) != nil:
		return fmt.Errorf("bucket = %q: a bucket's name has 3 to 63 lowercase letters, digits, dots and hyphens", s.Bucket)
	case !filepath.IsAbs(s.CredentialsFile):
		return errors.New("credentials_file must be an absolute path")
	case s.CAFile != "" && (!filepath.IsAbs(s.CAFile) || u.Scheme != "https"):
		return errors.New("ca_file must be an absolute path, and needs an https endpoint")
	}
	return nil
}

// client reads the store's files, so that changed credentials apply without a restart.
func (s Store) client(watch *stallWatch) (minio.Core, error) {
	if err := s.Validate(); err != nil {
		return minio.Core{}, err
	}
	keys, err := readCredentials(s.CredentialsFile)
	if err != nil {
		return minio.Core{}, err
	}
	if watch.RoundTripper, err = transportFor(s.CAFile); err != nil {
		return minio.Core{}, err
	}
	u, _ := url.Parse(s.Endpoint) // it is valid
	c, err := minio.New(u.Host, &minio.Options{Creds: keys, Secure: u.Scheme == "https", Transport: watch, Region: cmp.Or(s.Region, "us-east-1"), MaxRetries: attempts})
	if err != nil {
		return minio.Core{}, err
	}
	c.SetS3EnableDualstack(false)
	return minio.Core{Client: c}, nil
}

func readFile(path string, limit int, private bool) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", errors.New(err.Error()) // not wrapped: it must not look like a missing backup
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil && (!info.Mode().IsRegular() || private && info.Mode()&0o077 != 0) {
		return "", fmt.Errorf("%s must be a regular file, and credentials must be readable only by their owner (`chmod 600`)", path)
	}
	text, err := textfile.Read(f, limit)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(text), nil
}

// readCredentials reads a file in the format of ~/.aws/credentials with a single profile. Its errors quote nothing.
func readCredentials(path string) (*credentials.Credentials, error) {
	text, err := readFile(path, maxCredentialsBytes, true)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || strings.ContainsAny(line[:1], "#;[") {
			continue
		}
		key, value, _ := strings.Cut(line, "=")
		if key = strings.ToLower(strings.TrimSpace(key)); values[key] != "" {
			return nil, fmt.Errorf("%s must have only one set of credentials", path)
		}
		values[key] = strings.TrimSpace(value)
	}
	id, secret := values["aws_access_key_id"], values["aws_secret_access_key"]
	if id == "" || secret == "" {
		return nil, fmt.Errorf("%s must have the lines aws_access_key_id=... and aws_secret_access_key=... with the keys", path)
	}
	return credentials.NewStaticV4(id, secret, values["aws_session_token"]), nil
}

// transports has an *http.Transport for each content of a CA file, so that sessions share connections.
var transports sync.Map

func transportFor(caFile string) (_ http.RoundTripper, err error) {
	var authorities string
	if caFile != "" {
		if authorities, err = readFile(caFile, maxCABytes, false); err != nil {
			return nil, err
		}
	}
	if t, exists := transports.Load(authorities); exists && (caFile == "" || authorities != "") {
		return t.(*http.Transport), nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile != "" {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM([]byte(authorities)) {
			return nil, fmt.Errorf("%s has no certificate in PEM format", caFile)
		}
	}
	t, _ := transports.LoadOrStore(authorities, &http.Transport{
		DialContext: dial, TLSClientConfig: config, DisableCompression: true, MaxIdleConnsPerHost: 64, IdleConnTimeout: stallTimeout / 2,
	})
	return t.(*http.Transport), nil
}

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return watchedConn{conn}, nil
}

// stallWatch measures how long a session's requests have gone without any response.
type stallWatch struct {
	http.RoundTripper
	gaveUp atomic.Bool

	mu      sync.Mutex
	pending int
	since   time.Time // zero after a response, unless other requests are pending
}

func (w *stallWatch) RoundTrip(r *http.Request) (*http.Response, error) {
	if w.gaveUp.Load() {
		return nil, fmt.Errorf("the server has not responded for %v", giveUpAfter)
	}
	w.mu.Lock()
	w.pending, w.since = w.pending+1, cmp.Or(w.since, time.Now())
	w.mu.Unlock()
	response, err := w.RoundTripper.RoundTrip(r)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pending--; err == nil && w.pending > 0 {
		w.since = time.Now()
	} else if err == nil {
		w.since = time.Time{}
	} else if errors.Is(err, os.ErrDeadlineExceeded) && time.Since(w.since) >= giveUpAfter {
		w.gaveUp.Store(true)
	}
	return response, err
}

// Stalled implements fsproxy.Target.
func (w *stallWatch) Stalled() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(cmp.Or(w.since, time.Now()))
}

// watchedConn fails after stallTimeout without traffic, so a transfer may take any time while it makes progress.
type watchedConn struct{ net.Conn }

func (c watchedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // a closed connection fails below
	return c.Conn.Read(p)
}

func (c watchedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // likewise
	return c.Conn.Write(p)
}
