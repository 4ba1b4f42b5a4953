package seal

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Kind says what the records of a log are.
type Kind string

// A member has a log of each kind.
const (
	Events  Kind = "events"  // the lines of its event log
	Reports Kind = "reports" // what it has seen of the protection of guests, of which reports are made
)

// Name is that of a sealed log. A log only grows. A member whose files do not continue its log any more begins one with the next number, and a
// machine that replaces a member has another key.
type Name struct {
	Cluster, Member string
	Key             uint32 // the ID of the key that signs it
	Kind            Kind
	Number          int // from 1
}

var originSyntax = regexp.MustCompile(`^` + memberSyntax + `/([0-9a-f]{8})/(events|reports)/([1-9][0-9]{0,8})$`)

// ParseName reads an origin.
func ParseName(origin string) (Name, error) {
	m := originSyntax.FindStringSubmatch(origin)
	if m == nil {
		return Name{}, fmt.Errorf("%q is not the name of a log", textfmt.Short(origin, 200))
	}
	key, _ := strconv.ParseUint(m[3], 16, 32) // the syntax allows nothing else
	number, _ := strconv.Atoi(m[5])
	return Name{Cluster: m[1], Member: m[2], Key: uint32(key), Kind: Kind(m[4]), Number: number}, nil
}

// String is the log's origin: the first line of its heads.
func (n Name) String() string {
	return fmt.Sprintf("%s/%08x/%s/%d", n.keyName(), n.Key, n.Kind, n.Number)
}

// Dir is the name of the log's directory, on members and in archives. People know the log by it.
func (n Name) Dir() string { return fmt.Sprintf("%s.%08x.%s.%d", n.Member, n.Key, n.Kind, n.Number) }

// Next is the log that its owner begins when he gives this one up.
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

// Copy is a sealed log as a member keeps it, for another member or for itself. It may lag a second behind its owner's files.
type Copy struct {
	Name   string // Name.Dir, which no other log has, and no member
	Member string
	Path   string // of its records
	// Current says that it is the log which the member writes, or wrote last. The others are of machines that it has replaced, or are what it had
	// before its log was cut or rewritten.
	Current bool
}
