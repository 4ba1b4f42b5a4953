package manual

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
)

// top and tables are the minimal configuration, so that a fragment of one can be parsed.
const (
	top = `
name = "a"
cluster_address = "10.77.1.1:7700"
gossip_address = "10.77.1.1:7701"
replication_address = "10.77.2.1"
`
	device = "[fencing.hosts.b]\nagent = \"/usr/sbin/fence_ipmilan\"\n"
)

var tableName = regexp.MustCompile(`^\[+([a-z0-9_]+)[].]`)

// Every example of a configuration can be read as it stands, alone or as a part of one.
func TestConfigurationsAreRead(t *testing.T) {
	keys := keysOf(reflect.TypeFor[config.Config](), "")
	found := 0
	for name, text := range files(t, ".md") {
		for _, block := range blocks(text) {
			first := block[max(0, slices.IndexFunc(block, func(l string) bool { return !strings.HasPrefix(l, "#") }))]
			whole := strings.HasPrefix(first, "name = ")
			if m := tableName.FindStringSubmatch(first); !whole && (m == nil || !slices.ContainsFunc(keys, func(k string) bool { return strings.HasPrefix(k, m[1]+".") })) {
				continue
			}
			found++
			file := strings.Join(block, "\n")
			if !whole {
				file = top + file
			}
			if c, err := config.Parse([]byte(file)); err != nil {
				t.Errorf("%s: the configuration that begins with %q: %v", name, first, err)
			} else if len(c.Warnings) > 0 {
				t.Errorf("%s: the configuration that begins with %q: %q", name, first, c.Warnings)
			}
		}
	}
	if found < 4 {
		t.Errorf("only %d examples were found", found)
	}
}

var (
	keyRow = regexp.MustCompile("^\\| `([a-z_]+)` \\| ([^|]*) \\|")
	// innerTable begins the line above the keys of a table in another one.
	innerTable = regexp.MustCompile("^`\\[(login\\.[a-z]+)\\]`")
	codeValue  = regexp.MustCompile("^`([^`]+)`$")
)

// The page has each key once, under its table, and who writes down a key's default changes nothing.
func TestKeysAndDefaults(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(root, "docs/configuration.md"))
	if err != nil {
		t.Fatal(err)
	}
	table, documented := "", map[string]string{}
	for _, l := range prose(string(b)) {
		if title, ok := strings.CutPrefix(l, "## "); ok {
			table = ""
			if m := tableName.FindStringSubmatch(strings.Trim(title, "`")); m != nil {
				table = m[1] + "."
				documented[m[1]] = ""
			}
		} else if strings.HasPrefix(l, "`[fencing.hosts.NAME]`") {
			table = "fencing.hosts."
		} else if m := innerTable.FindStringSubmatch(l); m != nil {
			table = m[1] + "."
		}
		if m := keyRow.FindStringSubmatch(l); m != nil {
			if _, twice := documented[table+m[1]]; twice {
				t.Errorf("%s%s is explained twice", table, m[1])
			}
			documented[table+m[1]] = m[2]
		}
	}
	keys := keysOf(reflect.TypeFor[config.Config](), "")
	for _, key := range keys {
		value, ok := documented[key]
		if !ok {
			t.Errorf("docs/configuration.md does not explain %s", key)
		}
		if m := codeValue.FindStringSubmatch(value); m != nil {
			if got, want := parse(t, with(key, m[1])), parse(t, with("", "")); !reflect.DeepEqual(got, want) {
				t.Errorf("the default of %s is not %s", key, m[1])
			}
		}
	}
	for key := range documented {
		if !slices.ContainsFunc(keys, func(k string) bool { return k == key || strings.HasPrefix(k, key+".") }) {
			t.Errorf("docs/configuration.md explains %s, which pollux does not know", key)
		}
	}
}

// with is a configuration in which a key is written down.
func with(key, value string) string {
	line := key[strings.LastIndex(key, ".")+1:] + " = " + value + "\n"
	inner := key[:max(strings.LastIndex(key, "."), 0)]
	switch table, _, inTable := strings.Cut(key, "."); {
	case key == "":
		return top + device
	case !inTable:
		return top + line + device
	case strings.HasPrefix(key, "fencing.hosts."):
		return top + device + line
	case strings.HasPrefix(inner, "login."):
		return top + "[" + inner + "]\n" + line + device
	default:
		return top + "[" + table + "]\n" + line + device
	}
}

func parse(t *testing.T, text string) *config.Config {
	t.Helper()
	c, err := config.Parse([]byte(text))
	if err != nil {
		t.Fatalf("%v, in:\n%s", err, text)
	}
	return c
}

// keysOf are the keys of a configuration: those of tables behind the table's name, a map of texts or addresses as one key.
func keysOf(t reflect.Type, table string) (keys []string) {
	for i := range t.NumField() {
		f := t.Field(i)
		key, _, _ := strings.Cut(f.Tag.Get("toml"), ",")
		switch inner := f.Type; {
		case key == "-" || key == "":
		case inner.Kind() == reflect.Struct:
			keys = append(keys, keysOf(inner, table+key+".")...)
		case inner.Kind() == reflect.Map && inner.Elem().Kind() == reflect.Struct && inner.Elem().PkgPath() == t.PkgPath(), inner == reflect.TypeFor[config.Buckets]():
			keys = append(keys, keysOf(inner.Elem(), table+key+".")...)
		default:
			keys = append(keys, table+key)
		}
	}
	return keys
}

// The example of the packages can be read as it stands, and with all that it has commented out.
func TestPackagedConfigurationIsRead(t *testing.T) {
	b, err := os.ReadFile(filepath.Join(root, "packaging", "pollux.toml.example"))
	if err != nil {
		t.Fatal(err)
	}
	proposed := regexp.MustCompile(`(?m)^#([a-z\[])`)
	if n := len(proposed.FindAll(b, -1)); n < 10 {
		t.Errorf("it proposes only %d lines", n)
	}
	for _, text := range []string{string(b), proposed.ReplaceAllString(string(b), "$1")} {
		if c, err := config.Parse([]byte(text)); err != nil {
			t.Errorf("%v, in\n%s", err, text)
		} else if len(c.Warnings) > 0 {
			t.Errorf("%q, in\n%s", c.Warnings, text)
		}
	}
}
