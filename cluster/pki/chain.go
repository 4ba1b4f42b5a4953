package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// minRSABits is the smallest RSA key size that browsers accept.
const minRSABits = 2048

// validateChain builds a server certificate from the contents of the Chain and Key files. It rejects anything that
// would lock browsers out, or that a browser would accept only if it already has the missing part.
func validateChain(f SiteFiles, chain, key []byte, now time.Time) (*tls.Certificate, error) {
	certs, err := parseChain(f.Chain, chain)
	if err != nil {
		return nil, err
	}
	private, err := parseSiteKey(f.Key, key)
	if err != nil {
		return nil, err
	}
	if err := checkChainOrder(f, certs, private.Public()); err != nil {
		return nil, err
	}
	leaf := certs[0]
	switch {
	case now.Before(leaf.NotBefore):
		return nil, fmt.Errorf("%s is not valid before %s, by this machine's clock", f.Chain, leaf.NotBefore.UTC().Format(time.DateTime))
	case now.After(leaf.NotAfter):
		return nil, fmt.Errorf("%s expired on %s: renew it", f.Chain, leaf.NotAfter.UTC().Format(time.DateOnly))
	case len(leaf.ExtKeyUsage) > 0 && !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth) && !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny):
		return nil, fmt.Errorf("%s is not for servers: have one issued for server authentication", f.Chain)
	}
	c := &tls.Certificate{PrivateKey: private, Leaf: leaf}
	for _, cert := range certs {
		c.Certificate = append(c.Certificate, cert.Raw)
	}
	return c, nil
}

// normalizePEM undoes two artifacts of editors and `cat`: a byte order mark before a block, and a block that starts on
// the previous block's last line. pem.Decode would silently skip such blocks.
func normalizePEM(b []byte) []byte {
	b = bytes.ReplaceAll(b, []byte(textfile.BOM), nil)
	return bytes.ReplaceAll(b, []byte("----------BEGIN "), []byte("-----\n-----BEGIN "))
}

func parseChain(path string, b []byte) (certs []*x509.Certificate, err error) {
	text := normalizePEM(b)
	for rest := text; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue // the key may be in the same file
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s, certificate %d: %w", path, len(certs)+1, err)
		}
		certs = append(certs, cert)
	}
	if all := bytes.Count(text, []byte("-----BEGIN CERTIFICATE-----")); len(certs) < all {
		return nil, fmt.Errorf("%s: only %d of %d certificates can be read, the file is damaged: copy it again", path, len(certs), all)
	}
	if len(certs) > 0 {
		return certs, nil
	}
	if _, err := x509.ParseCertificate(b); err == nil {
		return nil, fmt.Errorf("%s is in DER form, PEM is needed: `openssl x509 -inform der -in %s -out chain.pem`", path, textfmt.Shell(path))
	}
	return nil, fmt.Errorf("%s holds no certificate in PEM form (text with the line BEGIN CERTIFICATE). From a .pfx file: `openssl pkcs12 -in FILE -nokeys -out chain.pem`", path)
}

func parseSiteKey(path string, b []byte) (crypto.Signer, error) {
	for rest := normalizePEM(b); ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return nil, fmt.Errorf("%s holds no key in PEM form (text with the line BEGIN PRIVATE KEY). From a .pfx file: `openssl pkcs12 -in FILE -nocerts -nodes -out key.pem`", path)
		}
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue
		}
		if block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED") {
			return nil, fmt.Errorf("%s is protected by a passphrase, which the daemon can't prompt for: `openssl pkey -in %s -out key.pem` removes it", path, textfmt.Shell(path))
		}
		key, err := parseAnyKey(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		return key, nil
	}
}

// parseAnyKey parses a private key and rejects types that browsers do not support, with which every handshake would
// fail.
func parseAnyKey(der []byte) (crypto.Signer, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		if rsaKey, e := x509.ParsePKCS1PrivateKey(der); e == nil {
			parsed, err = rsaKey, nil
		} else if ecKey, e := x509.ParseECPrivateKey(der); e == nil {
			parsed, err = ecKey, nil
		}
	}
	if err != nil {
		return nil, errors.New("the key can't be read")
	}
	switch key := parsed.(type) {
	case *rsa.PrivateKey:
		if key.N.BitLen() >= minRSABits {
			return key, nil
		}
	case *ecdsa.PrivateKey:
		if key.Curve == elliptic.P256() || key.Curve == elliptic.P384() {
			return key, nil
		}
	}
	return nil, fmt.Errorf("browsers don't accept this key type: use RSA with at least %d bits, or ECDSA on P-256 or P-384", minRSABits)
}

// checkChainOrder returns an error unless the key's certificate comes first and each certificate is followed by its
// issuer's.
func checkChainOrder(f SiteFiles, certs []*x509.Certificate, public crypto.PublicKey) error {
	const order = "the server's certificate first, each followed by its issuer's"
	own := slices.IndexFunc(certs, func(c *x509.Certificate) bool {
		key, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && key.Equal(public)
	})
	switch {
	case own < 0:
		return fmt.Errorf("the key in %s does not belong to the certificate in %s: specify a matching pair", f.Key, f.Chain)
	case own > 0:
		return fmt.Errorf("the certificates in %s are in the wrong order, the server's is number %d: put %s", f.Chain, own+1, order)
	}
	for i, c := range certs[1:] {
		if !bytes.Equal(certs[i].RawIssuer, c.RawSubject) {
			return fmt.Errorf("the certificates in %s are in the wrong order, or one is missing: number %d was issued by %s, and number %d is that of %s; put %s",
				f.Chain, i+1, textfmt.Text(certs[i].Issuer.String()), i+2, textfmt.Text(c.Subject.String()), order)
		}
	}
	return nil
}
