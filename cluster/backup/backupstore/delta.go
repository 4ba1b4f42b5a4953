package backupstore

import (
	"cmp"
	"errors"
	"io"
	"slices"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// The first backup of a series is a full one, but the other site may already have most of its data, in an earlier copy
// or in the guest's old disks. Its images are therefore sent as deltas, which identify clusters by position and
// checksum. The receiver reuses each local cluster whose checksum matches, and is sent the others. The resulting image
// is byte for byte the sender's, and is inspected like any other.
const (
	// MaxDeltaClusters limits the clusters of a delta. DeltaHeaderBytes is the encoded size of a cluster list of that
	// length.
	MaxDeltaClusters = 256
	DeltaHeaderBytes = 2 + MaxDeltaClusters*deltaClusterBytes

	deltaClusterBytes = 1 + 4 + sumBytes
)

// Delta encodes the bytes of an image from some offset on, which lies within the delta's first cluster.
type Delta struct {
	Clusters []DeltaCluster
	Data     []byte // of the Sent clusters, concatenated; may end anywhere
}

// DeltaCluster describes one cluster of an image file.
type DeltaCluster struct {
	Sent   bool
	Number uint32         // of the disk's cluster that it holds
	Sum    [sumBytes]byte // zero if it holds metadata instead
}

// Encode returns the wire format of the delta.
func (r Delta) Encode() []byte {
	b := be.AppendUint16(make([]byte, 0, DeltaHeaderBytes+len(r.Data)), uint16(len(r.Clusters)))
	for _, c := range r.Clusters {
		var sent byte
		if c.Sent {
			sent = 1
		}
		b = append(be.AppendUint32(append(b, sent), c.Number), c.Sum[:]...)
	}
	return append(b, r.Data...)
}

// DecodeDelta parses the result of Encode.
func DecodeDelta(b []byte) (r Delta, err error) {
	n := 0
	if len(b) >= 2 {
		n, b = int(be.Uint16(b)), b[2:]
	}
	if n == 0 || n > MaxDeltaClusters || len(b) < n*deltaClusterBytes {
		return r, errors.New("the list of clusters is empty, too long or truncated")
	}
	for c := range slices.Chunk(b[:n*deltaClusterBytes], deltaClusterBytes) {
		r.Clusters = append(r.Clusters, DeltaCluster{c[0] != 0, be.Uint32(c[1:]), [sumBytes]byte(c[5:])})
	}
	r.Data = b[n*deltaClusterBytes:]
	return r, nil
}

// Apply reconstructs the image from the offset at up to the first missing byte. seeds are disks that may have the same
// data at the same position. lacks reports for each cluster whether it must be sent.
func (r Delta) Apply(at int64, seeds []io.ReaderAt) (data []byte, lacks []bool) {
	b, sent, stuck := make([]byte, ClusterBytes), r.Data, at < 0
	for _, c := range r.Clusters {
		has := !c.Sent && c.Sum != [sumBytes]byte{} && slices.ContainsFunc(seeds, func(seed io.ReaderAt) bool {
			n, _ := seed.ReadAt(b, int64(c.Number)*ClusterBytes) // the checksum decides: a seed may be shorter, or damaged
			clear(b[n:])
			return sumOf(b) == c.Sum
		})
		lacks = append(lacks, !has)
		switch within := int((at + int64(len(data))) % ClusterBytes); {
		case stuck:
		case has:
			data = append(data, b[within:]...)
		case c.Sent:
			n := min(len(sent), ClusterBytes-within)
			data, sent, stuck = append(data, sent[:n]...), sent[n:], within+n < ClusterBytes
		default:
			stuck = true
		}
	}
	return data, lacks
}

// DeltaEncoder produces the deltas of one image. It keeps no file open between them.
type DeltaEncoder struct {
	open  func() (i *image, done func() error, err error)
	bytes int64
	runs  []run  // sorted by position in the file
	lacks []bool // the receiver's answers for the clusters from At on
	// At is the number of bytes of the image that the receiver has.
	At int64
}

// run is a range of clusters that is contiguous both in an image file and on its disk.
type run struct{ inFile, onDisk, clusters int64 }

// NewDeltaEncoder reads the cluster layout of a manifest's image, of which the receiver has at bytes.
func NewDeltaEncoder(dir fsproxy.Dir, p Manifest, piece ManifestImage, at int64, keys encryption.Keys) (*DeltaEncoder, error) {
	name := stored(dir, p.File(piece))
	return newDeltaEncoder(func() (*image, func() error, error) {
		i, err := openImage(dir, name, keys)
		if err != nil {
			return nil, nil, err
		}
		return i, i.file.Close, nil
	}, piece, at)
}

func newDeltaEncoder(open func() (*image, func() error, error), piece ManifestImage, at int64) (*DeltaEncoder, error) {
	c := &DeltaEncoder{open: open, bytes: piece.Bytes, At: at}
	i, done, err := open()
	if err != nil {
		return nil, err
	}
	defer func() { _ = done() }() // it was only read
	for part := range i.l1 {
		t, err := i.table(part)
		if err != nil {
			return nil, err
		}
		for k := int64(0); t != nil && k < clustersPerTable; k++ {
			next := run{int64(t.entry(k)&offsetMask) / ClusterBytes, int64(part)*clustersPerTable + k, 1}
			if next.inFile == 0 {
				continue
			}
			if n := len(c.runs) - 1; n >= 0 && c.runs[n].inFile+c.runs[n].clusters == next.inFile && c.runs[n].onDisk+c.runs[n].clusters == next.onDisk {
				c.runs[n].clusters++
			} else {
				c.runs = append(c.runs, next)
			}
		}
	}
	slices.SortFunc(c.runs, func(a, b run) int { return cmp.Compare(a.inFile, b.inFile) })
	return c, nil
}

// Next returns the delta from At on, with up to maxData bytes that the receiver is known to lack. If that is not known
// yet, the delta only lists the clusters.
func (c *DeltaEncoder) Next(maxData int) (r Delta, err error) {
	i, done, err := c.open()
	if err != nil {
		return r, err
	}
	defer func() { _ = done() }() // it was only read
	first := c.At / ClusterBytes
	for k := range min(int64(cmp.Or(len(c.lacks), MaxDeltaClusters)), clusters(c.bytes)-first) {
		next, err := c.deltaCluster(i, first+k)
		if err != nil {
			return r, err
		}
		if next.Sent = len(c.lacks) > 0 && c.lacks[k]; next.Sent {
			from := max(c.At, (first+k)*ClusterBytes)
			data := make([]byte, min((first+k+1)*ClusterBytes-from, int64(maxData-len(r.Data))))
			if len(data) == 0 {
				break
			}
			if err := i.read(data, from); err != nil {
				return r, err
			}
			r.Data = append(r.Data, data...)
		}
		r.Clusters = append(r.Clusters, next)
	}
	return r, nil
}

// deltaCluster describes a cluster of the file.
func (c *DeltaEncoder) deltaCluster(i *image, inFile int64) (DeltaCluster, error) {
	k, _ := slices.BinarySearchFunc(c.runs, inFile, func(r run, n int64) int { return cmp.Compare(r.inFile+r.clusters-1, n) })
	if k == len(c.runs) || c.runs[k].inFile > inFile {
		return DeltaCluster{}, nil
	}
	n := c.runs[k].onDisk + inFile - c.runs[k].inFile
	t, err := i.table(int(n / clustersPerTable))
	if t == nil {
		return DeltaCluster{}, err
	}
	return DeltaCluster{Number: uint32(n), Sum: [sumBytes]byte(t.sum(n % clustersPerTable))}, nil
}

// Advance processes the receiver's answer to a delta: it has reconstructed made bytes, and lacks the given clusters. An
// answer that is inconsistent or allows no progress is an error.
func (c *DeltaEncoder) Advance(r Delta, made int64, lacks []bool) error {
	passed := (c.At+made)/ClusterBytes - c.At/ClusterBytes
	if len(lacks) != len(r.Clusters) || made < 0 || made > c.bytes-c.At || passed > int64(len(lacks)) || made == 0 && (r.Clusters[0].Sent || !lacks[0]) {
		return errors.New("the other site's response does not match the requested clusters")
	}
	c.At, c.lacks = c.At+made, slices.Concat(lacks, c.lacks[min(len(lacks), len(c.lacks)):])[passed:]
	return nil
}
