package passwd

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha1" // as RFC 6238 has it, and all programs that show codes
	"crypto/subtle"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
)

const (
	codeStep   = 30 // seconds
	codeDigits = 6
	// codeSkew is how many time steps the user's clock may be ahead or behind.
	codeSkew    = 1
	secretBytes = 20
)

// NewSecret generates a TOTP secret.
func NewSecret() []byte {
	b := make([]byte, secretBytes)
	rand.Read(b) // never fails
	return b
}

// SecretText encodes a secret for typing into an authenticator app.
func SecretText(secret []byte) string {
	return base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(secret)
}

// ParseSecret decodes the result of SecretText, ignoring white space.
func ParseSecret(text string) ([]byte, error) {
	secret, err := base32.StdEncoding.WithPadding(base32.NoPadding).DecodeString(strings.ToUpper(strings.Join(strings.Fields(text), "")))
	if err != nil || len(secret) != secretBytes {
		return nil, errors.New("invalid secret for one-time codes")
	}
	return secret, nil
}

// URI returns the otpauth URI for an authenticator app, to be shown as text or a QR code.
func URI(cluster, user string, secret []byte) string {
	label := url.PathEscape("Pollux " + cluster + ":" + user)
	// Some apps take a plus sign literally.
	issuer := strings.ReplaceAll(url.QueryEscape("Pollux "+cluster), "+", "%20")
	return fmt.Sprintf("otpauth://totp/%s?secret=%s&issuer=%s", label, SecretText(secret), issuer)
}

func codeAt(secret []byte, step int64) string {
	mac := hmac.New(sha1.New, secret)
	_ = binary.Write(mac, binary.BigEndian, step)
	sum := mac.Sum(nil)
	n := binary.BigEndian.Uint32(sum[sum[len(sum)-1]&15:]) & (1<<31 - 1)
	return fmt.Sprintf("%0*d", codeDigits, n%1_000_000)
}

// CheckCode returns the time step that a code belongs to. The step must be later than last, the last one used.
func CheckCode(secret []byte, code string, last int64, now time.Time) (step int64, ok bool) {
	code = strings.Join(strings.Fields(code), "") // apps show it in groups
	at := now.Unix() / codeStep
	for s := at - codeSkew; s <= at+codeSkew; s++ {
		if subtle.ConstantTimeCompare([]byte(codeAt(secret, s)), []byte(code)) == 1 && s > last && !ok {
			step, ok = s, true
		}
	}
	return step, ok
}
