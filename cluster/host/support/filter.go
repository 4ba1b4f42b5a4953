package support

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Withheld replaces what a bundle leaves out.
const Withheld = "(withheld)"

// maxLineBytes is the length of the longest log line that is kept.
const maxLineBytes = 64 << 10

func set(words string) map[string]bool {
	all := map[string]bool{}
	for w := range strings.FieldsSeq(words) {
		all[w] = true
	}
	return all
}

// textKeys are the keys of logs and events whose text is kept. Any other text is withheld, so a new field is safe by default.
var textKeys = set(`
	level ts caller logger msg stacktrace time host kind guest actor
	action address advice after alarm at before began begins bridge bus by cause change clock cluster cluster_address code confinement copy_at
	cpu cpu_model device differed disk do document end ends error expires failed fault file for format from from_mode gpa guests hosts how id image job
	leader link mac medium member message method mirrored missing mode model module name network old_log operation operator order order_id outcome
	party path peer policy primary process protocol raft_id reason receiver refused replica rip role runs_at serial server since site snapshot
	space stage state step stream_address target task text through to type until verb verdict version waits_for way what when where who why
	asked_by decided from_primary log without diagnostics incident effect lost stall_ended`)

// quotesOthers reports whether a record is about an external command or server that is given secrets or guest data, and
// whose responses may repeat them.
func quotesOthers(record map[string]any) bool {
	return record["receiver"] != nil || record["probes"] != nil || record["agent"] != nil
}

// answerKeys are the keys that such a record loses as well.
var answerKeys = set(`error reason message text why failed`)

// secretPatterns match secrets inside texts that are kept, such as error messages.
var secretPatterns = []struct {
	find *regexp.Regexp
	with string
}{
	{noteInSentence, "$1" + Withheld},
	{regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*`), Withheld},
	{regexp.MustCompile(`(?i)\bpollux(?:-[a-z]+)?1\.[A-Za-z0-9_.@:=+/\[\]-]{20,}|AGE-SECRET-KEY-[A-Z0-9-]+|\$argon2[^\s"]+`), Withheld},
	// Of a URL only the server is kept: webhooks have their secret in the path.
	{regexp.MustCompile(`(?i)\b([a-z][a-z0-9+.-]*://)[^\s/"]*@`), "$1"},
	{regexp.MustCompile(`(?i)\b([a-z][a-z0-9+.-]*://[^\s/?#"]*)[/?#][^\s"]+`), "$1/" + Withheld},
	{regexp.MustCompile(`(?i)((?:passw(?:or)?d|secret|token|community|api_?key)\w*=|\bBearer )(?:"[^"]*"|\S+)`), "$1" + Withheld},
	{regexp.MustCompile(`(?i)(command line:).*`), "$1 " + Withheld},
}

// Scrub removes what looks like a secret from a text. It is the second line of defence, after the lists of what is collected.
func Scrub(text string) string {
	if !strings.ContainsAny(text, ":=-$. ") {
		return text
	}
	for _, p := range secretPatterns {
		text = p.find.ReplaceAllString(text, p.with)
	}
	return text
}

// filter rewrites the strings of a decoded JSON or TOML value in place. keep decides by the key and the object that
// holds it.
func filter(v any, key string, in map[string]any, keep func(key string, in map[string]any) bool) any {
	switch v := v.(type) {
	case map[string]any:
		for k, e := range v {
			v[k] = filter(e, k, v, keep)
		}
	case []any:
		for i, e := range v {
			v[i] = filter(e, key, in, keep)
		}
	case string:
		if v != "" && !keep(key, in) {
			return Withheld
		}
		return Scrub(v)
	}
	return v
}

func decode(text []byte) (v any, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	err = d.Decode(&v)
	return v, err
}

// Log filters a log. JSON lines keep their numbers and the texts of known keys. Other lines, such as the kernel's or a
// stack trace, are scrubbed.
func Log(log []byte) string {
	var out strings.Builder
	for line := range bytes.Lines(log) {
		line = bytes.TrimRight(line, "\r\n")
		switch {
		case len(line) > maxLineBytes:
			out.WriteString(Withheld)
		case bytes.Contains(line, []byte(`{"`)):
			out.WriteString(record(line))
		default:
			out.WriteString(textfmt.Text(Scrub(strings.ReplaceAll(string(line), "\t", "    "))))
		}
		out.WriteByte('\n')
	}
	return out.String()
}

// record filters a JSON line. A damaged one is withheld, since its keys are unknown.
func record(line []byte) string {
	v, err := decode(line)
	if _, isObject := v.(map[string]any); err != nil || !isObject {
		return Withheld
	}
	line, err = json.Marshal(filter(v, "", nil, func(key string, in map[string]any) bool {
		return textKeys[key] && !isNote(key, in) && !(answerKeys[key] && quotesOthers(in))
	}))
	if err != nil {
		return Withheld
	}
	return textfmt.JSON(string(line))
}

// Answer encodes an API response, from which the caller has removed what viewers may not see. Notes and SMBIOS texts
// are withheld too, because users keep passwords in them.
func Answer(answer any) (string, error) {
	text, err := json.Marshal(answer)
	if err != nil {
		return "", err
	}
	v, err := decode(text)
	if err != nil {
		return "", err
	}
	withhold(v)
	text, err = json.MarshalIndent(filter(v, "", nil, func(string, map[string]any) bool { return true }), "", " ")
	return string(text) + "\n", err
}

func withhold(v any) {
	switch v := v.(type) {
	case map[string]any:
		for key, e := range v {
			if key == "note" || key == "identity" {
				v[key] = Withheld
			}
			withhold(e)
		}
	case []any:
		for _, e := range v {
			withhold(e)
		}
	}
}
