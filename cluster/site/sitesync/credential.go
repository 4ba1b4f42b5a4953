package sitesync

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"regexp"
	"strings"
)

// credential authorizes a site to upload copies. It also identifies the receiver, so that its secret is sent to no
// other server.
type credential struct {
	cluster string // the fingerprint of the CA
	host    string
	site    string // the sender's name there
	secret  string
}

const credentialPrefix = "pollux-site1"

var credentialSyntax = regexp.MustCompile(`^` + credentialPrefix + `\.([0-9a-f]{64})\.([a-z0-9-]{1,63})\.([a-z0-9-]{1,63})\.([A-Z2-7]{26,64})$`)

func (c credential) text() string {
	return strings.Join([]string{credentialPrefix, c.cluster, c.host, c.site, c.secret}, ".")
}

func parseCredential(text string) (credential, error) {
	m := credentialSyntax.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return credential{}, errors.New("this is not a token from `pollux site accept`, or it is incomplete")
	}
	return credential{m[1], m[2], m[3], m[4]}, nil
}

// hash returns what the receiver stores of a credential.
func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

func matches(text, kept string) bool {
	return subtle.ConstantTimeCompare([]byte(hash(text)), []byte(kept)) == 1
}
