package config

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/pollux-ha/pollux/internal/textfile"
)

// Parse reads a configuration. Its errors name the line.
func Parse(b []byte) (*Config, error) {
	b = textfile.Decode(b)
	d := toml.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	var c Config
	if err := d.Decode(&c); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, explain(err, b))
	}
	var file map[string]any
	if err := toml.Unmarshal(b, &file); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, explain(err, b))
	}
	units, err := checkUnits(file)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	misplaced := misplacedKeys(file)
	c.Warnings = slices.Concat(units, misplaced, c.invalidBridges(), c.sharedPorts(), c.ineffectiveSettings(), c.unusualDurations())
	c = c.WithDefaults()
	if err := c.Validate(); err != nil {
		if len(misplaced) > 0 { // they may be the cause
			err = fmt.Errorf("%w\n%s", err, strings.Join(misplaced, "\n"))
		}
		return nil, err
	}
	return &c, nil
}

func explain(err error, file []byte) error {
	if strict, ok := errors.AsType[*toml.StrictMissingError](err); ok {
		var errs []error
		for i := range strict.Errors {
			e := &strict.Errors[i]
			line, _ := e.Position()
			key := e.Key()
			table := key[:max(len(key)-1, 0)]
			where := "at the top"
			if len(table) > 0 {
				where = "in [" + strings.Join(table, ".") + "]"
			}
			text := fmt.Sprintf("line %d: unknown key %q; allowed %s: %s", line, strings.Join(key, "."), where, strings.Join(allowed(table), ", "))
			if len(key) > 0 {
				if hint := placementHint(table, key[len(key)-1]); hint != "" {
					text += ". " + hint
				}
			}
			errs = append(errs, errors.New(text))
		}
		return errors.Join(errs...)
	}
	var de *toml.DecodeError
	if !errors.As(err, &de) {
		return err
	}
	line, column := de.Position()
	key := de.Key()
	err = fmt.Errorf("line %d, column %d: key %q: %w", line, column, strings.Join(key, "."), err)
	if len(key) > 0 {
		if hint := placementHint(key[:len(key)-1], key[len(key)-1]); hint != "" {
			err = fmt.Errorf("%w. %s", err, hint)
		}
	}
	if hint := lookalike(file, line); hint != "" {
		err = fmt.Errorf("%w. %s", err, hint)
	}
	return err
}

// lookalikes are characters that word processors and web pages substitute for ASCII ones.
var lookalikes = map[rune]string{
	'\u00a0': "a no-break space: type a space", '\u202f': "a no-break space: type a space", '\u200b': "a zero-width space: delete it", '\ufeff': "a zero-width space: delete it",
	'\u201c': "a typographic quotation mark: type \"", '\u201d': "a typographic quotation mark: type \"", '\u201e': "a typographic quotation mark: type \"",
	0:        "a zero byte: save the file as UTF-8",
	'\u2018': "a typographic quotation mark: type '", '\u2019': "a typographic quotation mark: type '",
}

// lookalike describes the first such character in a line, which is hard to spot by eye.
func lookalike(file []byte, line int) string {
	lines := bytes.Split(file, []byte("\n"))
	if line < 1 || line > len(lines) {
		return ""
	}
	place := 0
	for _, c := range string(lines[line-1]) {
		place++
		if what := lookalikes[c]; what != "" {
			return fmt.Sprintf("Character %d of the line is %s", place, what)
		}
	}
	return ""
}
