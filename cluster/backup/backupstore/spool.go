package backupstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// An age file can't be resumed, so a site that encrypts collects an incoming image in a spool file, and converts that
// when it is complete:
//
//	u64 bytes of the image, u64 bytes of records    updated after each record is durable
//	records: u32 length, an age file                one for each request
const (
	spoolSuffix = ".spool"
	spoolHeader = 16
)

func spoolPosition(spool fsproxy.File) (image, end int64, err error) {
	var h [spoolHeader]byte
	if _, err := spool.ReadAt(h[:], 0); err != nil && err != io.EOF {
		return 0, 0, err
	}
	info, err := spool.Stat()
	if err != nil {
		return 0, 0, err
	}
	image, end = int64(be.Uint64(h[:])), spoolHeader+int64(be.Uint64(h[8:]))
	if image < 0 || image >= end || end > info.Size() { // new or damaged: start over
		return 0, spoolHeader, nil
	}
	return image, end, nil
}

// received returns how many bytes of an incoming image have been received.
func (f Folders) received(p ManifestImage) int64 {
	info, err := f.staging().Lstat(fileName(p.incomingPath(), f.Keys))
	switch {
	case err == nil && f.Keys.Enabled():
		return p.Bytes
	case err == nil:
		return min(info.Size(), p.Bytes)
	case !f.Keys.Enabled():
		return 0
	}
	spool, err := f.staging().Open(p.incomingPath() + spoolSuffix)
	if err != nil {
		return 0
	}
	defer spool.Close()
	n, _, _ := spoolPosition(spool) // the next append reports an error
	return min(n, p.Bytes)
}

// incomingFile returns the file that an image's bytes are appended to.
func (f Folders) incomingFile(p ManifestImage) string {
	if f.Keys.Enabled() {
		return p.incomingPath() + spoolSuffix
	}
	return p.incomingPath()
}

// appendTo adds data to an incomingFile.
func (f Folders) appendTo(file fsproxy.File, data []byte, at int64) error {
	if !f.Keys.Enabled() {
		_, err := file.WriteAt(data, at)
		return cmp.Or(err, file.Sync())
	}
	have, end, err := spoolPosition(file)
	if err != nil || have != at {
		return cmp.Or(err, errOffset)
	}
	record := bytes.NewBuffer(make([]byte, 4))
	if err := f.Keys.Current.Write(record, func(w io.Writer) error { _, err := w.Write(data); return err }); err != nil {
		return err
	}
	be.PutUint32(record.Bytes(), uint32(record.Len()-4))
	n, err := file.WriteAt(record.Bytes(), end)
	if err = cmp.Or(err, file.Sync()); err == nil { // a power loss costs at most this record
		_, err = file.WriteAt(be.AppendUint64(be.AppendUint64(nil, uint64(at)+uint64(len(data))), uint64(end)+uint64(n)-spoolHeader), 0)
	}
	return err
}

// unspool converts the complete spool file of an image, if there is one, into an encrypted image.
func (f Folders) unspool(ctx context.Context, p ManifestImage) error {
	spool, err := f.staging().Open(p.incomingPath() + spoolSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer spool.Close()
	file, _, err := lock(f.staging(), p.incomingPath()+partial)
	if err != nil {
		return err
	}
	if err = cmp.Or(f.convertSpool(ctx, file, spool, p.Bytes), file.Close()); err == nil {
		err = f.staging().Rename(p.incomingPath()+partial, p.incomingPath()+encryptedSuffix)
	}
	if err != nil {
		return errors.Join(err, f.staging().Remove(p.incomingPath()+partial))
	}
	if err := fsproxy.SyncDir(f.staging(), incoming); err != nil {
		return err
	}
	return f.staging().Remove(p.incomingPath() + spoolSuffix)
}

func (f Folders) convertSpool(ctx context.Context, to, spool fsproxy.File, size int64) error {
	image, err := newEncryptedFile(to, f.Keys.Current)
	if err != nil {
		return err
	}
	buf := make([]byte, ClusterBytes)
	for at, done := int64(spoolHeader), int64(0); done < size; {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if _, err := spool.ReadAt(buf[:4], at); err != nil {
			return decryptionError(err)
		}
		length := int64(be.Uint32(buf))
		record, _, err := f.Keys.Open(io.NewSectionReader(spool, at+4, length), length)
		if err == nil {
			_, err = io.CopyBuffer(io.NewOffsetWriter(image, done), record, buf)
		}
		if err != nil {
			return fmt.Errorf("assemble the image at byte %d: %w", done, decryptionError(err))
		}
		at, done = at+4+length, done+record.Size()
	}
	return image.Sync()
}
