package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/internal/base/encryption"
)

// Range is a stretch of a disk.
type Range struct{ Offset, Bytes int64 }

// Compare reads a disk, writes the sum of each of its clusters to now, and returns where they differ from the old ones. What has no old sum differs;
// old nil: nothing has one.
func Compare(ctx context.Context, disk io.ReaderAt, size int64, old io.Reader, now io.Writer) (changed []Range, err error) {
	if old == nil {
		old = strings.NewReader("")
	}
	buf := make([]byte, walkBytes)
	for at := int64(0); at < size; {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		n := min(walkBytes, size-at)
		if _, err := disk.ReadAt(buf[:n], at); err != nil {
			return nil, err
		}
		clear(buf[n:]) // behind the disk's end
		for cluster := range slices.Chunk(buf[:clusters(n)*ClusterBytes], ClusterBytes) {
			sum, was, bytes := sumOf(cluster), [sumBytes]byte{}, min(ClusterBytes, size-at)
			_, unknown := io.ReadFull(old, was[:])
			if unknown != nil && !errors.Is(unknown, io.EOF) {
				return nil, fmt.Errorf("read the previous checksums: %w", unknown)
			}
			switch last := len(changed) - 1; {
			case unknown == nil && sum == was:
			case last >= 0 && changed[last].Offset+changed[last].Bytes == at:
				changed[last].Bytes += bytes
			default:
				changed = append(changed, Range{at, bytes})
			}
			if _, err := now.Write(sum[:]); err != nil {
				return nil, fmt.Errorf("write the checksums: %w", err)
			}
			at += bytes
		}
	}
	if _, err := io.Copy(io.Discard, old); err != nil { // damage may show only at their end
		return nil, fmt.Errorf("read the previous checksums: %w", err)
	}
	return changed, nil
}

// Sums reads the sums of all clusters of the disk, as Compare takes them.
func (c *Chain) Sums() io.Reader { return &chainSums{chain: c} }

type chainSums struct {
	chain *Chain
	at    int64 // bytes of sums
}

func (s *chainSums) Read(p []byte) (int, error) {
	const perPart = perTable * sumBytes
	left, within := clusters(s.chain.Size())*sumBytes-s.at, s.at%perPart
	if left == 0 {
		return 0, io.EOF
	}
	t, err := s.chain.sums(int(s.at / perPart))
	if err != nil {
		return 0, err
	}
	p = p[:min(int64(len(p)), left, perPart-within)]
	if clear(p); t != nil {
		copy(p, t[ClusterBytes+within:])
	}
	s.at += int64(len(p))
	return len(p), nil
}

// IsImageName says whether a file is called like the image of a backup.
func IsImageName(name string) bool { return named.MatchString(name) }

// OpenWholeOf opens the backup of a guest that an image belongs to.
func OpenWholeOf(path, guest string, keys encryption.Keys) (*Whole, error) {
	m := named.FindStringSubmatch(filepath.Base(path))
	if m == nil || !(Folders{Owner: Owner{Guest: guest}}).owns(m[1]) {
		return nil, fmt.Errorf("it is not a backup image of %s", guest)
	}
	number, err := strconv.Atoi(m[2])
	if err != nil {
		return nil, err
	}
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return OpenWhole(dir, guest, number, keys)
}
