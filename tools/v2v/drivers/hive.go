package drivers

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/pollux-ha/pollux/tools/sandbox"
)

// Registry hive files.
const (
	systemHive   = `Windows\System32\config\SYSTEM`
	softwareHive = `Windows\System32\config\SOFTWARE`
)

// Registry value types.
const (
	regText       = 1
	regExpandable = 2 // a string with %VARIABLES%
	regBinary     = 3
	regNumber     = 4
	regTexts      = 7
)

// value is a registry value.
type value struct {
	name string // empty for the key's default value
	kind uint64
	data []byte
}

func number(name string, n uint32) value {
	return value{name, regNumber, binary.LittleEndian.AppendUint32(nil, n)}
}

// text returns a value of one of the three string types. A regTexts list gets a single entry.
func text(name string, kind uint64, s string) value {
	if s += "\x00"; kind == regTexts {
		s += "\x00"
	}
	v := value{name: name, kind: kind}
	for _, c := range utf16.Encode([]rune(s)) {
		v.data = binary.LittleEndian.AppendUint16(v.data, c)
	}
	return v
}

// asNumber returns 0 if v is not a DWORD.
func (v value) asNumber() uint32 {
	if v.kind != regNumber || len(v.data) != 4 {
		return 0
	}
	return binary.LittleEndian.Uint32(v.data)
}

// asText returns "" if v is not a string.
func (v value) asText() string {
	if v.kind != regText && v.kind != regExpandable {
		return ""
	}
	var units []uint16
	for b := v.data; len(b) >= 2 && b[0]|b[1] != 0; b = b[2:] {
		units = append(units, binary.LittleEndian.Uint16(b))
	}
	return string(utf16.Decode(units))
}

// edits is a .reg file.
type edits struct{ bytes.Buffer }

// set adds or replaces values of a key, keeping its others. The key's parent must exist.
func (e *edits) set(key string, values ...value) {
	fmt.Fprintf(e, "[\\%s]\n", key)
	for _, v := range values {
		name := "@"
		if v.name != "" {
			name = `"` + v.name + `"`
		}
		fmt.Fprintf(e, "%s=hex(%x):%s\n", name, v.kind, strings.ReplaceAll(fmt.Sprintf("% x", v.data), " ", ","))
	}
	e.WriteByte('\n')
}

// remove removes a key if it exists.
func (e *edits) remove(key string) { fmt.Fprintf(e, "[-\\%s]\n\n", key) }

// hive is a registry hive that has been read from a volume.
type hive struct {
	of    *volume
	file  string
	draft *sandbox.Draft
	path  string // in the sandbox
	hide  func()
}

func (v *volume) openHive(ctx context.Context, file string) (*hive, error) {
	data, err := v.read(ctx, file, maxHive)
	if err != nil {
		return nil, err
	}
	if len(data) < 12 || string(data[:4]) != "regf" {
		return nil, fmt.Errorf("%s is not a registry hive: check that the source VM boots", file)
	}
	// Windows increments the first sequence number before writing the file, and the second once the file has all
	// changes from its logs.
	if !bytes.Equal(data[4:8], data[8:12]) {
		return nil, notShutDown(file + " has unapplied changes in its logs")
	}
	const growth = 1 << 20
	d := sandbox.NewDraft(bytes.NewReader(data), int64(len(data)), sandbox.Limits{Size: maxHive + growth, Changed: maxHive + growth})
	path, hide := v.box.Show(d)
	return &hive{v, file, d, path, hide}, nil
}

// exported matches a value line in hivexregedit's output.
var exported = regexp.MustCompile(`(?m)^"([^"\\\n]+)"=(?:dword:([0-9a-f]{8})|hex\(([0-9a-f]+)\):([0-9a-f,]*))$`)

// values returns a key's values by lowercase name, or nil if the key does not exist.
func (h *hive) values(ctx context.Context, key string) (map[string]value, error) {
	out, err := h.of.box.Run(ctx, maxListing, "hivexregedit", "--export", "--max-depth", "1", h.path, `\`+key)
	var f *sandbox.Failure
	if errors.As(err, &f) && strings.Contains(f.Stderr, "not found in this hive") {
		return nil, nil //nolint:nilnil // a map without values serves who looks one up
	} else if err != nil {
		return nil, fmt.Errorf("read %s in %s: %w", key, h.file, err)
	}
	all := map[string]value{}
	for _, m := range exported.FindAllStringSubmatch(string(out), -1) { // the pattern admits only hexadecimal digits
		n, _ := strconv.ParseUint(m[2], 16, 32)
		v := number(m[1], uint32(n))
		if m[2] == "" {
			v.kind, _ = strconv.ParseUint(m[3], 16, 32)
			v.data, _ = hex.DecodeString(strings.ReplaceAll(m[4], ",", ""))
		}
		all[strings.ToLower(v.name)] = v
	}
	return all, nil
}

// save applies the edits, and writes the hive back to its volume.
func (h *hive) save(ctx context.Context, e *edits) error {
	path, hide := h.of.box.Show(readOnly(e.Bytes()))
	defer hide()
	if _, err := h.of.box.Run(ctx, maxListing, "hivexregedit", "--merge", h.path, path); err != nil {
		return fmt.Errorf("change %s: %w", h.file, err)
	}
	return h.of.write(ctx, h.file, h.draft)
}
