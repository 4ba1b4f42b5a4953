package timeseries

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// A page's file consists of magic, the page number in 8 bytes, its rows, and a CRC-32 of all that. A row is a rowHead,
// the names of its host and guest, and its points. Numbers are little-endian.
const (
	magic      = "pollux load 1\n"
	frameBytes = len(magic) + 8 + crc32.Size
	maxNameLen = 255

	// MaxPageBytes bounds a file. Guests' rows take at most maxGuestBytes of it.
	MaxPageBytes  = 1536 << 10
	maxGuestBytes = 1280 << 10
)

type rowHead struct {
	Kind                  Kind
	HostBytes, GuestBytes uint8
	Codes                 uint8 // per point; another version may have more or fewer metrics
	Created               uint64
}

const rowHeadBytes = 12

var byteOrder = binary.LittleEndian

func rowBytes(k Key) int {
	return rowHeadBytes + len(k.Host) + len(k.Guest.Name) + 2*pagePoints*(1+len(metricsOf[k.Kind]))
}

func (r *ring) file(slot int) string { return fmt.Sprintf("%s.%02d", r.name, slot) }

// Files returns the names of all files that a Store can have.
func (s *Store) Files() (all []string) {
	for _, r := range s.rings {
		for slot := range r.pages {
			all = append(all, r.file(slot))
		}
	}
	return all
}

// Changed returns the files, by name, that have changed since the last call.
func (s *Store) Changed() map[string][]byte {
	all := map[string][]byte{}
	for _, r := range s.rings {
		for slot, p := range r.pages {
			if p != nil && p.changed {
				all[r.file(slot)], p.changed = p.encode(), false
			}
		}
	}
	return all
}

func (p *page) encode() []byte {
	b := byteOrder.AppendUint64(append(make([]byte, 0, frameBytes+p.bytes), magic...), uint64(p.number))
	for k, r := range p.rows {
		b = byteOrder.AppendUint64(append(b, byte(k.Kind), byte(len(k.Host)), byte(len(k.Guest.Name)), byte(len(r)/pagePoints)), k.Guest.Created)
		b = append(append(b, k.Host...), k.Guest.Name...)
		for _, c := range r {
			b = byteOrder.AppendUint16(b, uint16(c))
		}
	}
	return byteOrder.AppendUint32(b, crc32.ChecksumIEEE(b))
}

var errDamaged = errors.New("it is damaged, or from a later version")

// Restore loads a file that Changed has returned.
func (s *Store) Restore(name string, file []byte) error {
	p, err := decode(file)
	if err != nil {
		return err
	}
	for _, r := range s.rings {
		if slot := r.slot(p.number); r.file(slot) == name {
			r.pages[slot] = p
			return nil
		}
	}
	return errors.New("its content does not match its name")
}

func decode(file []byte) (*page, error) {
	end := len(file) - crc32.Size
	if len(file) < frameBytes || !bytes.HasPrefix(file, []byte(magic)) || crc32.ChecksumIEEE(file[:end]) != byteOrder.Uint32(file[end:]) {
		return nil, errDamaged
	}
	p := &page{number: int64(byteOrder.Uint64(file[len(magic):])), rows: map[Key]row{}}
	for rest := bytes.NewBuffer(file[len(magic)+8 : end]); rest.Len() > 0; {
		var h rowHead
		if binary.Read(rest, byteOrder, &h) != nil || rest.Len() < int(h.HostBytes)+int(h.GuestBytes)+2*pagePoints*int(h.Codes) {
			return nil, errDamaged
		}
		host, guest := string(rest.Next(int(h.HostBytes))), string(rest.Next(int(h.GuestBytes)))
		var r row // nil if the row is skipped
		if h.Kind < numKinds {
			r = p.row(Key{h.Kind, host, Guest{guest, h.Created}})
		}
		for i := range int64(pagePoints) {
			codes, point := rest.Next(2*int(h.Codes)), r.at(i)
			for j := range min(len(point), int(h.Codes)) {
				point[j] = code(byteOrder.Uint16(codes[2*j:]))
			}
		}
	}
	return p, nil
}
