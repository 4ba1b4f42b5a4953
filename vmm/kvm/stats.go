package kvm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Counter is one of KVM's statistics for a vCPU or VM (api.rst, 4.133). It is not safe for concurrent use.
type Counter struct {
	fd     int
	offset int64
	value  [8]byte
}

// Sizes of the file's header, and of a descriptor without its name (struct kvm_stats_header, kvm_stats_desc).
const (
	statsHeaderSize   = 24
	statsDescSize     = 16
	maxStatsDescBytes = 1 << 20 // limit for all descriptors together
)

// Counter opens a statistic of the vCPU by name. It returns errors.ErrUnsupported if KVM has no such statistic, or none
// at all (before Linux 5.14).
func (c *VCPU) Counter(name string) (*Counter, error) {
	return openCounter(c.fd, fmt.Sprint("vCPU ", c.id), name)
}

// Counter is VCPU.Counter for a statistic of the whole VM.
func (v *VM) Counter(name string) (*Counter, error) { return openCounter(v.fd, "the machine", name) }

func openCounter(of int, owner, name string) (*Counter, error) {
	fd, err := ioctl(of, ioGetStatsFD, 0)
	if errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EINVAL) {
		return nil, fmt.Errorf("KVM_GET_STATS_FD of %s: %w", owner, errors.ErrUnsupported)
	}
	if err != nil {
		return nil, fmt.Errorf("KVM_GET_STATS_FD of %s: %w", owner, err)
	}
	offset, err := findCounter(func(b []byte, at int64) (int, error) { return unix.Pread(fd, b, at) }, name)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("statistics of %s: %w", owner, err), unix.Close(fd))
	}
	return &Counter{fd: fd, offset: offset}, nil
}

// findCounter returns the offset of a statistic in the stats file.
func findCounter(read func(b []byte, at int64) (int, error), name string) (offset int64, err error) {
	all, err := listStats(read)
	if err != nil {
		return 0, err
	}
	for _, s := range all {
		if s.name == name {
			return s.offset, nil
		}
	}
	return 0, fmt.Errorf("none is called %s: %w", name, errors.ErrUnsupported)
}

type statDesc struct {
	name      string
	offset    int64
	histogram bool
}

func listStats(read func(b []byte, at int64) (int, error)) (stats []statDesc, err error) {
	header := make([]byte, statsHeaderSize)
	if n, err := read(header, 0); err != nil || n < len(header) {
		return nil, fmt.Errorf("read their header, %d bytes: %w", n, errors.Join(err, errors.ErrUnsupported))
	}
	le := binary.LittleEndian
	nameSize, count := int64(le.Uint32(header[4:])), int64(le.Uint32(header[8:]))
	descriptions, data := int64(le.Uint32(header[16:])), int64(le.Uint32(header[20:]))
	each := statsDescSize + nameSize
	if each*count > maxStatsDescBytes {
		return nil, fmt.Errorf("%d of them: %w", count, errors.ErrUnsupported)
	}
	all := make([]byte, each*count)
	if n, err := read(all, descriptions); err != nil || n < len(all) {
		return nil, fmt.Errorf("read their descriptions, %d of %d bytes: %w", n, len(all), errors.Join(err, errors.ErrUnsupported))
	}
	for ; len(all) > 0; all = all[each:] {
		name, _, _ := bytes.Cut(all[statsDescSize:each], []byte{0})
		stats = append(stats, statDesc{string(name), data + int64(le.Uint32(all[8:])), le.Uint16(all[6:]) > 1})
	}
	return stats, nil
}

// Siblings returns all nonzero statistics of the counter's vCPU or machine as name=value, without histograms. Any
// goroutine may call it.
func (c *Counter) Siblings() (values []string, err error) {
	all, err := listStats(func(b []byte, at int64) (int, error) { return unix.Pread(c.fd, b, at) })
	for _, s := range all {
		n, err := (&Counter{fd: c.fd, offset: s.offset}).Value()
		if err != nil {
			return values, err
		}
		if n != 0 && !s.histogram {
			values = append(values, fmt.Sprintf("%s=%d", s.name, n))
		}
	}
	return values, err
}

// Value returns the current value. The vCPU may be running.
func (c *Counter) Value() (uint64, error) {
	if n, err := unix.Pread(c.fd, c.value[:], c.offset); err != nil || n < len(c.value) {
		return 0, fmt.Errorf("read KVM's statistics, %d bytes: %w", n, errors.Join(err, unix.EIO))
	}
	return binary.LittleEndian.Uint64(c.value[:]), nil
}

// Close closes the counter's file.
func (c *Counter) Close() error { return unix.Close(c.fd) }
