package support

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/textfile"
)

// shownSettings matches the configuration keys whose values are shown, and whole tables of them. Others are listed
// without their values.
var shownSettings = regexp.MustCompile(`^(` + strings.Join(strings.Fields(`
	name state_dir run_dir (cluster|gossip|replication|api)_address replication_(addresses|ports) peers movable api_name api_(certificate|key)_file
	(bridges|storage|firmware|dataplane|files|flapping|shutdown|network|predict|placement|timeouts|log)\..*
	events\.(segment_bytes|keep_segments|witness_url)
	fencing\.(when|patience|watchdog|watchdog_timeout)
	fencing\.hosts\.[^.]*(\.levels\.devices)?\.(agent|secrets_file|action|timeout|retries|parameters\.(ip|ipaddr|ipport|lanplus|plug|port|method))
	login\.ldap\.(urls|ca_file|secrets_file|base|user_filter|group_filter|roles\..*)
	login\.oidc\.(issuer|secrets_file|ca_file|name_claim|roles_claim|scopes|roles\..*)`), "|") + `)$`)

// secretName matches keys that hold a secret wherever they are: one that was added to the wrong table is read as a name there.
var secretName = regexp.MustCompile(`(?i)(pass|secret|token|community)[^.]*$`)

// Config renders a configuration, with its defaults and without secrets.
func Config(cfg *config.Config) (string, error) {
	text, err := toml.Marshal(cfg)
	if err != nil {
		return "", err
	}
	var tables map[string]any
	if err := toml.Unmarshal(text, &tables); err != nil {
		return "", err
	}
	text, err = toml.Marshal(settings(tables, ""))
	return string(text), err
}

func settings(v any, path string) any {
	switch v := v.(type) {
	case map[string]any:
		for key, e := range v {
			v[key] = settings(e, strings.TrimPrefix(path+"."+key, "."))
		}
		return v
	case []any:
		for i, e := range v {
			v[i] = settings(e, path)
		}
		return v
	case string:
		if v != "" && (!shownSettings.MatchString(path) || secretName.MatchString(path) && !strings.HasSuffix(path, ".secrets_file")) {
			return Withheld
		}
		return Scrub(v)
	}
	return v // a number or a boolean
}

// maxConfigBytes limits how much of a configuration file is read.
const maxConfigBytes = 1 << 20

// LoadConfig reads as much of a configuration file as it can, since a mistake in it may be why the daemon is down. The
// result is never nil. The error does not quote the file.
func LoadConfig(path string) (*config.Config, error) {
	var cfg config.Config
	f, err := os.Open(path)
	if err != nil {
		return new(cfg.WithDefaults()), err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxConfigBytes))
	if err != nil {
		return new(cfg.WithDefaults()), err
	}
	if valid, err := config.Parse(text); err == nil {
		return valid, nil
	}
	where := ""
	if syntax, ok := errors.AsType[*toml.DecodeError](toml.Unmarshal(textfile.Decode(text), &cfg)); ok {
		line, _ := syntax.Position()
		where = fmt.Sprintf(" from line %d", line)
	}
	return new(cfg.WithDefaults()), fmt.Errorf("%s is invalid%s, so only a part of it was read: `pollux daemon --check-config` explains why", path, where)
}
