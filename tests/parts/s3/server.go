// Package s3 tests backups in object storage against the Versity S3 gateway.
package s3

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/storage/s3dir"
	"github.com/pollux-ha/pollux/tests/parts"
)

const gateway = "github.com/versity/versitygw/cmd/versitygw@v1.8.0"

// AccessKey and SecretKey are the server's credentials.
const AccessKey, SecretKey = "pollux", "se=cret"

// Server is a gateway with TLS and the buckets "locked", which has Object Lock, and "plain".
type Server struct {
	s3dir.Store // of the bucket "locked"
	// Client has the same credentials as Store.
	Client *minio.Client
	// Data is the directory with the newest version of each object.
	Data string

	transport *http.Transport
}

// Start starts a Server. It builds the gateway, unless that is installed.
func Start(t testing.TB) Server {
	s := startIn(t, t.TempDir(), "--versioning-dir", t.TempDir())
	backupstoretest.Check(s.Client.MakeBucket(t.Context(), s.Bucket, minio.MakeBucketOptions{ObjectLocking: true}))
	return s
}

// Install builds the gateway and adds it to PATH, unless it is there.
func Install(t testing.TB) (program string) {
	parts.Need(t, "go")
	program, err := exec.LookPath("versitygw")
	if err == nil {
		return program
	}
	dir := t.TempDir()
	install := exec.CommandContext(t.Context(), "go", "install", gateway)
	install.Env = append(os.Environ(), "GOBIN="+dir)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return filepath.Join(dir, "versitygw")
}

// startIn starts a Server that has only the bucket "plain".
func startIn(t testing.TB, data string, options ...string) Server {
	program, dir, address := Install(t), t.TempDir(), parts.Address(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(parts.Certificate(t, dir, net.IPv4(127, 0, 0, 1))))
	s := Server{Data: data, Store: s3dir.Store{Endpoint: "https://" + address, Bucket: "locked", CredentialsFile: dir + "/credentials", CAFile: dir + "/cert.pem"}}
	backupstoretest.Check(os.WriteFile(s.CredentialsFile, []byte("[default]\r\naws_access_key_id = pollux\r\naws_secret_access_key = se=cret\r\n"), 0o600))
	args := []string{"--quiet", "--keep-alive", "--access", AccessKey, "--secret", SecretKey, "--port", address, "--cert", s.CAFile, "--key", dir + "/key.pem", "posix"}
	parts.Start(t, exec.Command(program, append(append(args, options...), s.Data)...))
	s.transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, MaxIdleConnsPerHost: 32}
	s.Client = backupstoretest.Must(minio.New(address, &minio.Options{
		Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), Secure: true, Region: "us-east-1",
		Transport: s.transport,
	}))
	for end := time.Now().Add(parts.WaitTimeout); ; {
		if err := s.Client.MakeBucket(t.Context(), "plain", minio.MakeBucketOptions{}); err == nil {
			break
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
	return s
}

// Versions lists all versions and delete markers in the bucket.
func (s Server) Versions(t testing.TB) (all []minio.ObjectInfo) {
	for v := range s.Client.ListObjectsIter(t.Context(), s.Bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		backupstoretest.Check(v.Err)
		all = append(all, v)
	}
	return all
}

// Wipe deletes every version that the credentials can, then overwrites the remaining keys and marks them as deleted.
func (s Server) Wipe(t testing.TB) {
	for _, v := range s.Versions(t) {
		past := time.Now().Add(time.Second)
		_ = s.Client.PutObjectRetention(t.Context(), s.Bucket, v.Key, minio.PutObjectRetentionOptions{GovernanceBypass: true, Mode: new(minio.Governance), RetainUntilDate: &past, VersionID: v.VersionID})
		_ = s.Client.RemoveObject(t.Context(), s.Bucket, v.Key, minio.RemoveObjectOptions{VersionID: v.VersionID, GovernanceBypass: true})
	}
	for _, v := range s.Versions(t) {
		backupstoretest.Must(s.Client.PutObject(t.Context(), s.Bucket, v.Key, strings.NewReader("junk"), 4, minio.PutObjectOptions{SendContentMd5: true}))
		backupstoretest.Check(s.Client.RemoveObject(t.Context(), s.Bucket, v.Key, minio.RemoveObjectOptions{}))
	}
}
