package fenceagent

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"html"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"
)

// encodings are ways in which fence agents echo their input.
var encodings = map[string]func(string) string{
	"as it is":     func(s string) string { return s },
	"upper case":   strings.ToUpper,
	"query":        url.QueryEscape,
	"path":         url.PathEscape,
	"lower-case %": func(s string) string { return lowerHex(url.QueryEscape(s)) },
	"every byte %": func(s string) string { return eachByte(s, "%%%02X") },
	"twice %":      func(s string) string { return url.QueryEscape(url.QueryEscape(s)) },
	"form in a URL": func(s string) string {
		return (&url.URL{Scheme: "https", Host: "h", User: url.UserPassword("u", s)}).String()
	},
	"JSON": func(s string) string {
		b, _ := json.Marshal(s)
		return string(b)
	},
	"JSON, all escaped": func(s string) string {
		var b strings.Builder
		for _, u := range utf16.Encode([]rune(s)) {
			fmt.Fprintf(&b, `\u%04X`, u)
		}
		return b.String()
	},
	"JSON in JSON": func(s string) string {
		b, _ := json.Marshal(map[string]string{"password": s})
		b, _ = json.Marshal(string(b))
		return string(b)
	},
	"XML": func(s string) string {
		var b strings.Builder
		_ = xml.EscapeText(&b, []byte(s))
		return b.String()
	},
	"HTML":                func(s string) string { return html.EscapeString(s) },
	"XML in XML":          func(s string) string { return html.EscapeString(html.EscapeString(s)) },
	"Go":                  strconv.Quote,
	"ASCII":               strconv.QuoteToASCII,
	"C":                   func(s string) string { return eachByte(s, `\x%02x`) },
	"octal":               func(s string) string { return eachByte(s, `\%03o`) },
	"shell":               func(s string) string { return `'` + strings.ReplaceAll(s, `'`, `'\''`) + `'` },
	"shell, as Python":    func(s string) string { return `'` + strings.ReplaceAll(s, `'`, `'"'"'`) + `'` },
	"shell, by backslash": backslashed,
	"hex":                 func(s string) string { return hex.EncodeToString([]byte(s)) },
	"HEX":                 func(s string) string { return strings.ToUpper(hex.EncodeToString([]byte(s))) },
	"hex dump":            func(s string) string { return strings.TrimSpace(eachByte(s, "%02x ")) },
	"hex list":            func(s string) string { return eachByte(s, "0x%02x, ") },
	"base64":              func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) },
	"base64 for URLs":     func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) },
	"base64 in a URL":     func(s string) string { return url.QueryEscape(base64.StdEncoding.EncodeToString([]byte(s))) },
	"basic authorization": func(s string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:"+s)) },
	"the same, shifted":   func(s string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte("admin2:"+s+"\n")) },
	"wrapped":             func(s string) string { return s[:len(s)/2] + "\n" + s[len(s)/2:] },
	"wrapped at a space":  func(s string) string { return strings.Replace(s, " ", "\n  ", 1) },
	"wrapped by a shell":  func(s string) string { return s[:len(s)/2] + "\\\n    " + s[len(s)/2:] },
	"wrapped by Python":   func(s string) string { return "'" + s[:len(s)/2] + "'\n '" + s[len(s)/2:] + "'" },
	"base64, wrapped": func(s string) string {
		b := base64.StdEncoding.EncodeToString([]byte(s))
		return b[:len(b)/2] + "\r\n" + b[len(b)/2:]
	},
}

func eachByte(s, format string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		fmt.Fprintf(&b, format, c)
	}
	return b.String()
}

func lowerHex(s string) string {
	b := []byte(s)
	for i := range b {
		if i > 0 && b[i-1] == '%' || i > 1 && b[i-2] == '%' {
			b[i] |= 0x20 & (b[i] >> 1)
		}
	}
	return string(b)
}

func backslashed(s string) string {
	var b strings.Builder
	for _, r := range s {
		if strings.ContainsRune(" \\'\"$&;|<>()*?!#~`", r) {
			b.WriteByte('\\')
		}
		b.WriteRune(r)
	}
	return b.String()
}

func TestSecretsInEveryForm(t *testing.T) {
	for _, secret := range []string{
		"sesame and more", `p@ss w+rd/1%&=?`, `a"b'c\d<e>f&g`, "correcthorse", "0123456789", "Grüße, 世界 🔑", "tab\there", "$(reboot) `x` !", "=+=+", "aaaaaaab", "xYz9",
		strings.Repeat("0123456789 key material/+", 60),
	} {
		d := Device{Secrets: map[string]string{"password": secret}}
		for name, encode := range encodings {
			const before, after = "Unable to connect, sent: ", "; try again, please"
			encoded := encode(secret)
			got := d.redact(before + encoded + after)
			if !strings.HasPrefix(got, before) || !strings.HasSuffix(got, after) {
				t.Errorf("%s of %.20q: the surrounding text is gone: %.200q", name, secret, got)
				continue
			}
			rest := strings.TrimSuffix(strings.TrimPrefix(got, before), after)
			rest = strings.NewReplacer(`\"password\":\"`, "", "https://u", "", "Basic ", "").Replace(rest)
			if left := strings.Trim(strings.ReplaceAll(rest, redactedText, ""), "'\"\\ \n:@h{},0x"); left != "" {
				t.Errorf("%s of %.20q: %.60q is left of %.60q", name, secret, left, encoded)
			}
		}
	}
}

// A short secret is found where it stands alone, and the words in which it occurs by chance stay readable.
func TestShortSecrets(t *testing.T) {
	const message = "Connection timed out: unable to connect on port 623, invalid session (code 110)"
	for _, secret := range []string{"n", "in", "on", "out", "nec", "6", "11", "id"} {
		d := Device{Secrets: map[string]string{"password": secret}, Parameters: map[string]string{"login": "admin"}}
		for word := range strings.FieldsSeq(message) {
			if got := d.redact(word); got != word && strings.Trim(word, ":,()") != secret {
				t.Errorf("%q makes %q of %q", secret, got, word)
			}
		}
		for _, form := range []string{
			"password=%s", "-p %s x", "-p%s x", "passwd: '%s'", "https://admin:%s@host/", `{"password":"%s"}`, "<p>%s</p>",
		} {
			output := fmt.Sprintf(form, secret)
			if got, want := d.redact(output), fmt.Sprintf(strings.ReplaceAll(form, "admin", redactedText), redactedText); got != want {
				t.Errorf("%q: %q, want %q", secret, got, want)
			}
		}
		basic := base64.StdEncoding.EncodeToString([]byte("admin:" + secret))
		if got := d.redact("Authorization: Basic " + basic); got != "Authorization: Basic "+redactedText {
			t.Errorf("%q: %q", secret, got)
		}
	}
}

// A secret is also redacted if the end of the text cuts it off, or if it is spread over the agent's two outputs.
func TestSecretsInPieces(t *testing.T) {
	const secret = "open sesame/now"
	d := Device{Path: "/usr/sbin/fence_x", Secrets: map[string]string{"password": secret}}
	if got := d.redact("login with " + secret[:9]); got != "login with "+redactedText {
		t.Errorf("%q", got)
	}
	if got := d.redact(strings.Repeat(secret+" ", maxSearchBytes/8)); strings.Contains(got, "open") || strings.Contains(got, "sesame") {
		t.Errorf("%.40q … %q", got, got[len(got)-40:])
	}
	if err := d.failed(Status, result{code: 1, stderr: "sent " + secret[:7], stdout: secret[7:] + " to it"}, "failed"); !strings.HasSuffix(err.Error(), "sent "+redactedText+" to it") {
		t.Error(err)
	}
}

func FuzzRedact(f *testing.F) {
	f.Add("p@ss w+rd", "sent p%40ss%20w%2Brd")
	f.Add(`\`, `\\\u005c\x5C&#92;&amp;#x5c;`)
	f.Add("é", "%E9 %C3%A9 &eacute; =C3=A9")
	f.Fuzz(func(t *testing.T, secret, text string) {
		if len(secret) > 1000 || len(text) > 10000 {
			return
		}
		d := Device{Secrets: map[string]string{"password": secret}}
		if got := d.redact(text + " " + secret); len(strings.TrimSpace(secret)) >= shortValue && !strings.Contains(redactedText, secret) && strings.Contains(got, secret) {
			t.Errorf("%q is left in %q", secret, got)
		}
	})
}
