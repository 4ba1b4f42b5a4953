package names

import (
	"errors"
	"path"
	"regexp"
	"strings"
)

const (
	objectScheme = "s3:"
	// maxObjectPath leaves room for the names of a backup's files in a key of 1024 bytes.
	maxObjectPath = 512
)

var (
	storeName    = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)
	objectPrefix = regexp.MustCompile(`^[A-Za-z0-9._@/-]*$`)
)

// IsObjectPath reports whether a target of backups is meant to be in object storage.
func IsObjectPath(target string) bool { return strings.HasPrefix(target, objectScheme) }

// ObjectPath parses s3:STORE or s3:STORE/PREFIX. It has no double slash, so that the functions for paths apply to it.
func ObjectPath(target string) (store, prefix string, err error) {
	store, prefix, _ = strings.Cut(strings.TrimPrefix(target, objectScheme), "/")
	if !IsObjectPath(target) || len(target) > maxObjectPath || path.Clean(target) != target || !storeName.MatchString(store) || !objectPrefix.MatchString(prefix) {
		return "", "", errors.New("a location in object storage is s3:NAME or s3:NAME/PREFIX, where [s3.NAME] is in the hosts' configuration. " +
			"NAME has lowercase letters, digits and hyphens, and PREFIX up to about 500 letters, digits and ._-@/")
	}
	return store, prefix, nil
}
