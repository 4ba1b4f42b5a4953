package s3dir

import (
	"cmp"
	"crypto/md5" // S3 requires it for buckets with Object Lock
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// S3 allows up to 10,000 parts, of at least 5 MiB except for the last.
const maxParts, minPartBytes = 10000, 16 << 20

func putOptions(retainUntil time.Time) minio.PutObjectOptions {
	options := minio.PutObjectOptions{ContentType: "application/octet-stream", DisableContentSha256: true}
	if !retainUntil.IsZero() {
		options.Mode, options.RetainUntilDate = minio.Compliance, wholeSecond(retainUntil)
	}
	return options
}

// digests returns the checksums of a request's body, as its headers have them.
func (s *session) digests(body io.Reader) (md5Base64, sha256Hex string, err error) {
	short, long := md5.New(), sha256.New()
	if !strings.HasPrefix(s.store.Endpoint, "http:") {
		_, err = io.Copy(short, body)
	} else { // without TLS, the signature must cover the content
		_, err = io.Copy(io.MultiWriter(short, long), body)
		sha256Hex = hex.EncodeToString(long.Sum(nil))
	}
	return base64.StdEncoding.EncodeToString(short.Sum(nil)), sha256Hex, err
}

// exclusively makes a request that creates an object, on the condition that the key has none.
func exclusively(options minio.PutObjectOptions, send func(minio.PutObjectOptions) (minio.UploadInfo, error)) (minio.UploadInfo, error) {
	exclusive := options
	exclusive.SetMatchETagExcept("*")
	info, err := send(exclusive)
	if minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented { // a server without conditional writes
		return send(options)
	}
	return info, err
}

// Upload implements fsproxy.Retainer. It reads each part twice, and keeps none in memory.
func (d *Dir) Upload(name string, from *io.SectionReader, retainUntil time.Time) error {
	key, err := d.key(name)
	if err != nil {
		return err
	}
	if _, err := d.find(key); !errors.Is(err, fs.ErrNotExist) {
		return pathError("upload", name, cmp.Or(err, fs.ErrExist))
	}
	_ = d.client.RemoveIncompleteUpload(d.ctx, d.store.Bucket, key) // the parts of an earlier attempt only take space
	id, err := d.client.NewMultipartUpload(d.ctx, d.store.Bucket, key, putOptions(retainUntil))
	if err != nil {
		return pathError("upload", name, d.outcome(err))
	}
	var parts []minio.CompletePart
	partBytes := max(minPartBytes, from.Size()/maxParts+1)
	for at := int64(0); at < from.Size() && err == nil; at += partBytes {
		n, options := min(partBytes, from.Size()-at), minio.PutObjectPartOptions{DisableContentSha256: true}
		if options.Md5Base64, options.Sha256Hex, err = d.digests(io.NewSectionReader(from, at, n)); err == nil {
			var part minio.ObjectPart
			part, err = d.client.PutObjectPart(d.ctx, d.store.Bucket, key, id, len(parts)+1, io.NewSectionReader(from, at, n), n, options)
			parts = append(parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag})
		}
	}
	var info minio.UploadInfo
	if err == nil {
		info, err = exclusively(minio.PutObjectOptions{}, func(options minio.PutObjectOptions) (minio.UploadInfo, error) {
			return d.client.CompleteMultipartUpload(d.ctx, d.store.Bucket, key, id, parts, options)
		})
	}
	if err != nil {
		_ = d.client.AbortMultipartUpload(d.ctx, d.store.Bucket, key, id) // otherwise the next attempt does
		return pathError("upload", name, d.outcome(err))
	}
	d.note(object{key: key, exists: true, version: info.VersionID, size: from.Size(), modified: time.Now(), etag: info.ETag})
	return nil
}
