package config

import (
	"errors"
	"fmt"
	"reflect"
	"time"
)

// leastMeant is the shortest time that somebody may have meant by a number without a unit.
const leastMeant = time.Millisecond

// lookForUnits finds durations that are written as bare numbers. Those are nanoseconds, which hardly anybody means: one that comes
// to less than leastMeant is an error, a larger one is accepted with a warning.
func lookForUnits(file map[string]any) (warnings []string, err error) {
	var errs []error
	walk(file, func(p place, v any) {
		n, bare := v.(int64)
		if !bare || n == 0 || p.kind != reflect.TypeFor[Duration]() {
			return
		}
		switch d := time.Duration(n); {
		case d.Abs() < leastMeant:
			errs = append(errs, fmt.Errorf(`%s = %d has no unit: write "%[2]ds" for seconds or "%[2]dms" for milliseconds`, p, n))
		default:
			warnings = append(warnings, fmt.Sprintf("%s = %d has no unit and is read as nanoseconds: write %q", p, n, d))
		}
	})
	return warnings, errors.Join(errs...)
}
