package seal

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Kind is the type of a log's records.
type Kind string

// A member has a log of each kind.
const (
	Events  Kind = "events"  // the lines of its event log
	Reports Kind = "reports" // its observations of guests' protection, from which reports are made
)

// Name identifies a sealed log. A log only grows. A member whose files no longer continue its log starts one with the
// next number, and a machine that replaces a member has another key.
type Name struct {
	Cluster, Member string
	Key             uint32 // the ID of the key that signs it
	Kind            Kind
	Number          int // from 1
}

var originSyntax = regexp.MustCompile(`^` + memberSyntax + `/([0-9a-f]{8})/(events|reports)/([1-9][0-9]{0,8})$`)

// ParseName parses an origin line.
func ParseName(origin string) (Name, error) {
	m := originSyntax.FindStringSubmatch(origin)
	if m == nil {
		return Name{}, fmt.Errorf("%q is not the name of a log", textfmt.Short(origin, 200))
	}
	key, _ := strconv.ParseUint(m[3], 16, 32) // the syntax allows nothing else
	number, _ := strconv.Atoi(m[5])
	return Name{Cluster: m[1], Member: m[2], Key: uint32(key), Kind: Kind(m[4]), Number: number}, nil
}

// String returns the log's origin: the first line of its heads.
func (n Name) String() string {
	return fmt.Sprintf("%s/%08x/%s/%d", n.keyName(), n.Key, n.Kind, n.Number)
}

// Dir returns the name of the log's directory, on members and in archives. It is also the name shown to users.
func (n Name) Dir() string { return fmt.Sprintf("%s.%08x.%s.%d", n.Member, n.Key, n.Kind, n.Number) }

// Next returns the log that the owner starts when it abandons this one.
func (n Name) Next() Name {
	n.Number++
	return n
}

func (n Name) keyName() string { return "pollux/" + n.Cluster + "/" + n.Member }

// The files in a log's directory.
const (
	RecordsFile = "records.jsonl"
	HeadsFile   = "checkpoints"
)

// Copy is a sealed log as a member stores it, for another member or for itself. It may lag a second behind its owner's
// files.
type Copy struct {
	Name   string // Name.Dir, which is unique among logs and member names
	Member string
	Path   string // of its records
	// Current is true for the log that the member writes, or wrote last. The others belong to machines that it has
	// replaced, or date from before its log was truncated or rewritten.
	Current bool
}
