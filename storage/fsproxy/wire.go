package fsproxy

import (
	"bufio"
	"bytes"
	"encoding/gob"
	"errors"
	"io"
	"io/fs"
	"net"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/storage/hostfile"
)

// Both ends are the same executable, so the protocol has no versions.
type op string

const (
	opAttach    op = "attach"
	opOpenRoot  op = "opendir"
	opOpen      op = "open"
	opLstat     op = "lstat"
	opReadDir   op = "readdir"
	opMkdir     op = "mkdir"
	opMkdirAll  op = "mkdirall"
	opRemove    op = "remove"
	opRemoveAll op = "removeall"
	opRename    op = "rename"
	opChtimes   op = "chtimes"
	opSpace     op = "statfs"
	opMount     op = "mountpoint"
	opClose     op = "close"
	opRead      op = "read"
	opReadAt    op = "pread"
	opWrite     op = "write"
	opWriteAt   op = "pwrite"
	opSeek      op = "seek"
	opStat      op = "stat"
	opTruncate  op = "truncate"
	opSync      op = "sync"
	opFlush     op = "flush"
	opFlock     op = "flock"
	opFadvise   op = "fadvise"
	opTemporary op = "temporary"
)

// maxData limits the data of one message.
const maxData = 2 << 20

type request struct {
	Op             op
	Handle         int64
	Name, NewName  string
	Flag           int
	Perm           fs.FileMode
	Offset, Length int64
	Times          []time.Time
	Rules          *hostfile.Targets
	DataBytes      int // that follow
}

type response struct {
	N           int64 // a handle, an offset or a number of bytes
	Free, Total uint64
	Path        string
	Infos       []fileInfo
	Err         *wireError
	DataBytes   int // that follow
}

// codec sends gob messages. Bulk data follows them raw, which saves copies.
type codec struct {
	conn    *net.UnixConn
	in      *bufio.Reader
	out     bytes.Buffer
	encoder *gob.Encoder
	decoder *gob.Decoder
}

func newCodec(conn *net.UnixConn) *codec {
	_ = conn.SetWriteBuffer(maxData) // only for speed
	c := &codec{conn: conn, in: bufio.NewReader(conn)}
	c.encoder, c.decoder = gob.NewEncoder(&c.out), gob.NewDecoder(c.in)
	return c
}

func (c *codec) send(message any, data []byte) error {
	c.out.Reset()
	if err := c.encoder.Encode(message); err != nil {
		return err
	}
	_, err := (&net.Buffers{c.out.Bytes(), data}).WriteTo(c.conn)
	return err
}

// sentinels are the errors that keep their identity, besides errnos.
var sentinels = []error{io.EOF, fs.ErrClosed, hostfile.ErrForbidden}

type wireError struct {
	Op, Path string // of an fs.PathError around it
	Text     string
	Errno    syscall.Errno
	Sentinel int // an index of sentinels, plus one
}

func encodeError(err error) *wireError {
	if err == nil {
		return nil
	}
	e := new(wireError)
	if p := (*fs.PathError)(nil); errors.As(err, &p) {
		e.Op, e.Path, err = p.Op, p.Path, p.Err
	}
	e.Text = err.Error()
	errors.As(err, &e.Errno)
	for i, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			e.Sentinel = i + 1
		}
	}
	return e
}

func (e *wireError) Error() string { return e.Text }

func (e *wireError) Unwrap() error {
	switch {
	case e.Sentinel > 0:
		return sentinels[e.Sentinel-1]
	case e.Errno != 0:
		return e.Errno
	}
	return nil
}

func (e *wireError) decode() error {
	if e == nil {
		return nil
	}
	err := e.Unwrap()
	if err == nil || err.Error() != e.Text {
		err = e
	}
	if e.Op != "" {
		return &fs.PathError{Op: e.Op, Path: e.Path, Err: err}
	}
	return err
}

type fileInfo struct {
	Base     string
	FileMode fs.FileMode
	Stat     syscall.Stat_t
}

func (r *response) addInfo(info fs.FileInfo, err error) error {
	if err == nil {
		r.Infos = append(r.Infos, fileInfo{info.Name(), info.Mode(), *info.Sys().(*syscall.Stat_t)})
	}
	return err
}

func (i fileInfo) Name() string       { return i.Base }
func (i fileInfo) Size() int64        { return i.Stat.Size }
func (i fileInfo) Mode() fs.FileMode  { return i.FileMode }
func (i fileInfo) ModTime() time.Time { return time.Unix(i.Stat.Mtim.Unix()) }
func (i fileInfo) IsDir() bool        { return i.FileMode.IsDir() }
func (i fileInfo) Sys() any           { return &i.Stat }
