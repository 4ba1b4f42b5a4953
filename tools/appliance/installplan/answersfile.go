package installplan

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// MaxFileBytes limits the size of an answer file.
const MaxFileBytes = 64 << 10

// erase is the key with which an answer file confirms that its disks are erased.
const erase = "erase"

// passwordHash matches a yescrypt or SHA-512 hash.
var passwordHash = regexp.MustCompile(`^\$(y\$[./A-Za-z0-9]+\$[./A-Za-z0-9]+\$[./A-Za-z0-9]{43}|6\$(rounds=[0-9]+\$)?[./A-Za-z0-9]+\$[./A-Za-z0-9]{86})$`)

// Read parses an answer file. It returns an error unless all answers are valid for m.
func Read(file []byte, m Machine) (Answers, error) {
	a, confirmed, err := decode(file)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, q := range Questions {
		if err := q.Check(a[q.Key], a, m); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", q.Key, err))
		}
	}
	for _, key := range []Key{Target, MirrorDisk} {
		if d, err := m.disk(a[key]); err == nil && !d.isKnownAs(a[key]) && !m.hasOnly(d) {
			errs = append(errs, fmt.Errorf("%s: %s is not a stable disk name across boots and servers: use the serial number or WWN", key, d.Name))
		}
	}
	if !confirmed {
		errs = append(errs, errors.New("all data on the disk will be erased: confirm with erase = true"))
	}
	if hash := a[PasswordHash]; hash != "" && !passwordHash.MatchString(hash) {
		errs = append(errs, fmt.Errorf("%s: expected a hash from `openssl passwd -6` or `mkpasswd`", PasswordHash))
	} else if hash == "" && a[SSHKeys] == "" {
		errs = append(errs, fmt.Errorf("login would be impossible: set %s, %s or both", PasswordHash, SSHKeys))
	}
	if err := checkRecoveryKey(a); err != nil {
		errs = append(errs, fmt.Errorf("%s: %w", RecoveryKey, err))
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return a, nil
}

// hasOnly reports whether d is empty and the only usable disk, so that it cannot be mistaken. That is the case in a new
// VM, whose disk has no serial number.
func (m Machine) hasOnly(d Disk) bool {
	return d.Holds == "" && !slices.ContainsFunc(m.Disks, func(o Disk) bool { return o != d && o.Unfit() == "" })
}

func decode(file []byte) (a Answers, confirmed bool, err error) {
	if len(file) > MaxFileBytes {
		return nil, false, fmt.Errorf("the answer file is limited to %d bytes", MaxFileBytes)
	}
	var all map[string]any
	if err := toml.Unmarshal(textfile.Decode(file), &all); err != nil {
		if at, ok := errors.AsType[*toml.DecodeError](err); ok {
			line, _ := at.Position()
			return nil, false, fmt.Errorf("line %d: %w; expected the format name = \"a\"", line, err)
		}
		return nil, false, err
	}
	confirmed = all[erase] == true
	delete(all, erase)
	known := []string{string(PasswordHash), string(RecoveryKey)}
	for _, q := range Questions {
		known = append(known, string(q.Key))
	}
	a = Answers{}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if !slices.Contains(known, key) {
			return nil, false, fmt.Errorf("unknown key %q; valid keys: %s, %s", textfmt.Short(key, maxQuoted), erase, strings.Join(known, ", "))
		}
		items, ok := all[key].([]any)
		if !ok {
			items = []any{all[key]}
		}
		var lines []string
		for _, item := range items {
			text, ok := item.(string)
			if !ok {
				return nil, false, fmt.Errorf("%s: put the value in double quotes", key)
			}
			lines = append(lines, strings.TrimSpace(text))
		}
		a[Key(key)] = strings.Join(lines, "\n")
	}
	return a, confirmed, nil
}
