package backupstore

import (
	"cmp"
	"errors"
	"io"
	"slices"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// The first backup of a series has the whole disks, most of which the other site may have already: in an earlier copy, or in the guest's old disks.
// So its images travel as recipes, which name clusters by their places and sums. The receiver takes from what it has each cluster that has that very
// sum, and is sent the others. The image that comes of it is the sender's, byte for byte, and is inspected like any other.
const (
	// RecipeMax is how many clusters a recipe names at most, and RecipeBytes what they take of it then.
	RecipeMax   = 256
	RecipeBytes = 2 + RecipeMax*ingredientBytes

	ingredientBytes = 1 + 4 + sumBytes
)

// Recipe stands for the bytes of an image from some place on, which lies in its first cluster.
type Recipe struct {
	Clusters []Ingredient
	Data     []byte // of those that are Sent, one after the other. It may end anywhere
}

// Ingredient is a cluster of an image's file.
type Ingredient struct {
	Sent   bool
	Number uint32         // of the disk's cluster that it holds
	Sum    [sumBytes]byte // zero: it holds none, but tables
}

// Encode is the recipe as it travels.
func (r Recipe) Encode() []byte {
	b := be.AppendUint16(make([]byte, 0, RecipeBytes+len(r.Data)), uint16(len(r.Clusters)))
	for _, c := range r.Clusters {
		var sent byte
		if c.Sent {
			sent = 1
		}
		b = append(be.AppendUint32(append(b, sent), c.Number), c.Sum[:]...)
	}
	return append(b, r.Data...)
}

// DecodeRecipe reads what Encode has made.
func DecodeRecipe(b []byte) (r Recipe, err error) {
	n := 0
	if len(b) >= 2 {
		n, b = int(be.Uint16(b)), b[2:]
	}
	if n == 0 || n > RecipeMax || len(b) < n*ingredientBytes {
		return r, errors.New("the list of clusters is empty, too long or truncated")
	}
	for c := range slices.Chunk(b[:n*ingredientBytes], ingredientBytes) {
		r.Clusters = append(r.Clusters, Ingredient{c[0] != 0, be.Uint32(c[1:]), [sumBytes]byte(c[5:])})
	}
	r.Data = b[n*ingredientBytes:]
	return r, nil
}

// Follow makes the bytes of the image from at on, as far as nothing is missing. seeds are disks that may have the same in the same place. lacks says of
// each cluster whether it has to be sent.
func (r Recipe) Follow(at int64, seeds []io.ReaderAt) (data []byte, lacks []bool) {
	b, sent, stuck := make([]byte, ClusterBytes), r.Data, at < 0
	for _, c := range r.Clusters {
		has := !c.Sent && c.Sum != [sumBytes]byte{} && slices.ContainsFunc(seeds, func(seed io.ReaderAt) bool {
			n, _ := seed.ReadAt(b, int64(c.Number)*ClusterBytes) // the sum decides: a seed may be shorter, or damaged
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

// Cookbook writes the recipes of one image. It keeps no file open between them.
type Cookbook struct {
	dir   fsproxy.Dir
	keys  encryption.Keys
	name  string
	bytes int64
	runs  []run  // by their places in the file
	lacks []bool // what the receiver has said of the clusters from At on
	// At is how much of the image the receiver has.
	At int64
}

// run is so many clusters that follow each other both in an image's file and on its disk.
type run struct{ inFile, onDisk, clusters int64 }

// NewCookbook reads where the clusters of a parcel's image lie, of which the receiver has at bytes.
func NewCookbook(dir fsproxy.Dir, p Parcel, piece Piece, at int64, keys encryption.Keys) (*Cookbook, error) {
	c := &Cookbook{dir: dir, keys: keys, name: stored(dir, p.File(piece)), bytes: piece.Bytes, At: at}
	i, err := openImage(dir, c.name, keys)
	if err != nil {
		return nil, err
	}
	defer i.file.Close()
	for part := range i.begin {
		t, err := i.table(part)
		if err != nil {
			return nil, err
		}
		for k := int64(0); t != nil && k < perTable; k++ {
			next := run{int64(t.entry(k)&place) / ClusterBytes, int64(part)*perTable + k, 1}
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

// Next is the recipe from At on, with up to room bytes that the receiver is known to lack. Where nothing is known it only asks.
func (c *Cookbook) Next(room int) (r Recipe, err error) {
	i, err := openImage(c.dir, c.name, c.keys)
	if err != nil {
		return r, err
	}
	defer i.file.Close()
	first := c.At / ClusterBytes
	for k := range min(int64(cmp.Or(len(c.lacks), RecipeMax)), clusters(c.bytes)-first) {
		next, err := c.ingredient(i, first+k)
		if err != nil {
			return r, err
		}
		if next.Sent = len(c.lacks) > 0 && c.lacks[k]; next.Sent {
			from := max(c.At, (first+k)*ClusterBytes)
			data := make([]byte, min((first+k+1)*ClusterBytes-from, int64(room-len(r.Data))))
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

// ingredient names a cluster of the file.
func (c *Cookbook) ingredient(i *image, inFile int64) (Ingredient, error) {
	k, _ := slices.BinarySearchFunc(c.runs, inFile, func(r run, n int64) int { return cmp.Compare(r.inFile+r.clusters-1, n) })
	if k == len(c.runs) || c.runs[k].inFile > inFile {
		return Ingredient{}, nil
	}
	n := c.runs[k].onDisk + inFile - c.runs[k].inFile
	t, err := i.table(int(n / perTable))
	if t == nil {
		return Ingredient{}, err
	}
	return Ingredient{Number: uint32(n), Sum: [sumBytes]byte(t.sum(n % perTable))}, nil
}

// Heard takes what has come of following a recipe: so many bytes were made, and what is lacking. An answer that leads nowhere is an error.
func (c *Cookbook) Heard(r Recipe, made int64, lacks []bool) error {
	passed := (c.At+made)/ClusterBytes - c.At/ClusterBytes
	if len(lacks) != len(r.Clusters) || made < 0 || made > c.bytes-c.At || passed > int64(len(lacks)) || made == 0 && (r.Clusters[0].Sent || !lacks[0]) {
		return errors.New("the other site's response does not match the requested clusters")
	}
	c.At, c.lacks = c.At+made, slices.Concat(lacks, c.lacks[min(len(lacks), len(c.lacks)):])[passed:]
	return nil
}
