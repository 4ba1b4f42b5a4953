package errdefs

import "errors"

type fieldError struct {
	error
	field string
}

func (e *fieldError) Unwrap() error { return e.error }

// At marks an error, if there is one, as concerning a JSON key of the request or of the guest's spec, such as
// "nets.0.vlan". Its text stays the same, and so does a field that it has already.
func At(field string, err error) error {
	if err == nil || field == "" || Field(err) != "" {
		return err
	}
	return &fieldError{err, field}
}

// Field returns the first field that an error is marked with, or "".
func Field(err error) string {
	if e, ok := errors.AsType[*fieldError](err); ok {
		return e.field
	}
	return ""
}
