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
	// codeSkew is how many steps the clock of whoever shows a code may be ahead or behind.
	codeSkew    = 1
	secretBytes = 20
)

// NewSecret draws the secret from which one-time codes follow.
func NewSecret() []byte {
	b := make([]byte, secretBytes)
	rand.Read(b) // never fails
	return b
}

// SecretText is a secret as people type it into a program that shows codes.
func SecretText(secret []byte) string {
	return base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(secret)
}

// ReadSecret is the secret that SecretText has written, in groups or not.
func ReadSecret(text string) ([]byte, error) {
	secret, err := base32.StdEncoding.WithPadding(base32.NoPadding).DecodeString(strings.ToUpper(strings.Join(strings.Fields(text), "")))
	if err != nil || len(secret) != secretBytes {
		return nil, errors.New("invalid secret for one-time codes")
	}
	return secret, nil
}

// URI is what a program that shows codes wants to know, as text or as a QR code.
func URI(cluster, user string, secret []byte) string {
	label := url.PathEscape("Pollux " + cluster + ":" + user)
	// Some programs take a plus sign for itself.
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

// CheckCode finds the step to which a code belongs, and which has to be later than the last one that was used.
func CheckCode(secret []byte, code string, last int64, now time.Time) (step int64, ok bool) {
	code = strings.Join(strings.Fields(code), "") // programs show it in groups
	at := now.Unix() / codeStep
	for s := at - codeSkew; s <= at+codeSkew; s++ {
		if subtle.ConstantTimeCompare([]byte(codeAt(secret, s)), []byte(code)) == 1 && s > last && !ok {
			step, ok = s, true
		}
	}
	return step, ok
}
