// Package images describes the images in the cluster's library, and decides which hosts keep a copy. It does no I/O.
package images

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/cdimage"
)

const (
	// DocumentKind is the kind of the images' documents in the document store.
	DocumentKind = "image"
	// Prefix marks a CD-ROM medium that is an image of the library, as opposed to a path.
	Prefix = "library:"
	// MaxImages limits the library.
	MaxImages = 500
	// HeadBytes is how much of a file CheckHead needs.
	HeadBytes = 64 << 10
	// minCopies lets an ISO image outlast the host that it was uploaded to.
	minCopies = 2
)

// Kind is what an image contains.
type Kind string

const (
	ISO Kind = "iso"
	// OVA and Disk images are sources for imports. They stay on the host that they were uploaded to.
	OVA  Kind = "ova"
	Disk Kind = "disk"
)

// MaxBytes is the size limit.
func (k Kind) MaxBytes() int64 {
	if k == ISO {
		return 32 << 30
	}
	return 4 << 40
}

var diskName = regexp.MustCompile(`\.(qcow2|vmdk|vhdx?|vdi|raw|img)(\.(gz|xz|zst|bz2))?$`)

// KindOf derives the kind from a name's extension.
func KindOf(name string) (Kind, error) {
	switch lower := strings.ToLower(name); {
	case strings.HasSuffix(lower, ".iso"):
		return ISO, nil
	case strings.HasSuffix(lower, ".ova"):
		return OVA, nil
	case strings.HasSuffix(lower, ".ovf"):
		return "", errors.New("an OVF needs its disks: select all files together in the console, or pack them with `tar cf NAME.ova FILES`")
	case diskName.MatchString(lower):
		return Disk, nil
	}
	return "", fmt.Errorf("the name %q must end in .iso, .ova, or the extension of a disk image: .qcow2, .vmdk, .vhd, .vhdx, .vdi, .raw or .img", name)
}

// Image is an entry of the library. Its content never changes.
type Image struct {
	Name       string    `json:"name"`
	Kind       Kind      `json:"kind"`
	SizeBytes  int64     `json:"size_bytes"`
	SHA256     string    `json:"sha256"`
	Uploaded   time.Time `json:"uploaded,omitzero"`
	UploadedBy string    `json:"uploaded_by,omitempty"`
	// Hosts have a verified copy. Each host adds and removes itself.
	Hosts []string `json:"hosts"`
}

// Level keeps members out of the cluster that would take a library image for a path.
func (Image) Level() int { return 4 }

var checksum = regexp.MustCompile(`^[0-9a-f]{64}$`)

// IsChecksum reports whether text is a SHA-256 checksum in lower case.
func IsChecksum(text string) bool { return checksum.MatchString(text) }

// New checks what is known before an upload. sum is the expected checksum, or empty.
func New(name string, size int64, sum string) (Image, error) {
	if err := names.Image(name); err != nil {
		return Image{}, err
	}
	kind, err := KindOf(name)
	sum = strings.ToLower(strings.TrimSpace(sum))
	switch {
	case err != nil:
	case size <= 0:
		err = errors.New("the file is empty, or its size is unknown")
	case size > kind.MaxBytes():
		err = fmt.Errorf("the file has %s; the limit is %s", textfmt.Size(uint64(size)), textfmt.Size(uint64(kind.MaxBytes())))
	case sum != "" && !IsChecksum(sum):
		err = errors.New("a SHA-256 checksum has 64 hexadecimal digits, as printed by sha256sum")
	}
	return Image{Name: name, Kind: kind, SizeBytes: size, SHA256: sum, Hosts: []string{}}, err
}

// CheckHead compares the first HeadBytes of a file with the image's kind. Only the importer can validate an OVA or a
// disk.
func (i Image) CheckHead(head []byte) error {
	if err := cdimage.Check(bytes.NewReader(head), int64(len(head))); err != nil && i.Kind == ISO {
		return fmt.Errorf("%s: %w. If it is compressed, unpack it first", i.Name, err)
	}
	if size := isoSize(head); i.Kind == ISO && i.SizeBytes < size-isoPadding {
		return fmt.Errorf("%s is truncated: it has %d of %d bytes. Download it again", i.Name, i.SizeBytes, size)
	}
	return nil
}

// Medium is how a CD-ROM drive refers to the image.
func (i Image) Medium() string { return Prefix + i.Name }

// InDrives returns the names of the library images in a guest's drives.
func InDrives(c raftstate.CDROM) (all []string) {
	for _, d := range c.Discs() {
		if name, ok := strings.CutPrefix(d.Medium, Prefix); ok && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// Spares returns the hosts that should fetch a copy although no guest of theirs needs it. hosts are all hosts of the cluster.
// A holder that is down still counts, so that a reboot does not spread copies.
func (i Image) Spares(hosts []string, alive func(host string) bool) []string {
	var candidates []string
	missing := minCopies
	for _, h := range hosts {
		if slices.Contains(i.Hosts, h) {
			missing--
		} else if alive(h) {
			candidates = append(candidates, h)
		}
	}
	if i.Kind != ISO || missing <= 0 || missing == minCopies {
		return nil
	}
	rank := func(host string) string { sum := sha256.Sum256([]byte(i.SHA256 + host)); return string(sum[:]) } // spreads the images over the hosts
	slices.SortFunc(candidates, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return candidates[:min(missing, len(candidates))]
}

// Status is an image with its use.
type Status struct {
	Image
	// Guests have it in a CD-ROM drive.
	Guests []string `json:"guests"`
	// Pending are the hosts that need a copy and lack it.
	Pending []Copy `json:"pending,omitempty"`
}

// Copy is the progress of a host that fetches an image.
type Copy struct {
	Host      string `json:"host"`
	DoneBytes int64  `json:"done_bytes"`
	Error     string `json:"error,omitempty"` // of the last attempt
}

// Describe describes the progress of a copy.
func (s Status) Describe(c Copy) string {
	if c.Error != "" {
		return fmt.Sprintf("missing on %s: %s", c.Host, c.Error)
	}
	return fmt.Sprintf("copying to %s: %d %%", c.Host, 100*c.DoneBytes/max(s.SizeBytes, 1))
}
