package config

import (
	"errors"
	"fmt"
	"reflect"
	"time"
)

// minBareDuration is the shortest duration that a number without a unit can plausibly mean.
const minBareDuration = time.Millisecond

// checkUnits finds durations written as bare numbers. They are nanoseconds, which is rarely intended: a value below
// minBareDuration is an error, and a larger one a warning.
func checkUnits(file map[string]any) (warnings []string, err error) {
	var errs []error
	walk(file, func(p keyLocation, v any) {
		n, bare := v.(int64)
		if !bare || n == 0 || p.kind != reflect.TypeFor[Duration]() {
			return
		}
		switch d := time.Duration(n); {
		case d.Abs() < minBareDuration:
			errs = append(errs, fmt.Errorf(`%s = %d has no unit: write "%[2]ds" for seconds or "%[2]dms" for milliseconds`, p, n))
		default:
			warnings = append(warnings, fmt.Sprintf("%s = %d has no unit and is read as nanoseconds: write %q", p, n, d))
		}
	})
	return warnings, errors.Join(errs...)
}
