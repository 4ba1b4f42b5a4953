package forkwire

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
)

// ServeDisks is the origin of a fork that boots from disks which do not change. It returns when conn is closed, or after
// it has told the fork of a failed read.
func ServeDisks(conn io.ReadWriter, disks []*io.SectionReader) {
	m := Snapshot{DisksOnly: true, Sizes: make([]int64, FirstDisk)}
	for _, d := range disks {
		m.Sizes = append(m.Sizes, d.Size())
	}
	body, _ := json.Marshal(m) // only numbers
	for err, buf := WriteMessage(conn, KindSnapshot, body), make([]byte, MaxReadBytes); err == nil; {
		var r Request
		if binary.Read(conn, binary.LittleEndian, &r) != nil {
			return
		}
		var failed error
		if r.Volume < FirstDisk || !r.IsWithin(m.Sizes) {
			failed = r.Refusal()
		} else if _, failed = disks[r.Volume-FirstDisk].ReadAt(buf[:r.Bytes], r.Offset); failed != nil {
			failed = fmt.Errorf("read %d bytes at %d of disk %d: %w", r.Bytes, r.Offset, r.Volume-FirstDisk, failed)
		}
		if failed != nil {
			_ = WriteMessage(conn, KindDropped, []byte(failed.Error())) // the fork may be gone
			return
		}
		err = WriteData(conn, buf[:r.Bytes])
	}
}
