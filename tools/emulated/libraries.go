package emulated

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// Libraries returns the shared libraries of a dynamically linked binary, as listed by the given ldd command line. That
// may run in another tree.
func Libraries(ctx context.Context, ldd ...string) ([]string, error) {
	out, err := exec.CommandContext(ctx, ldd[0], ldd[1:]...).Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(ldd, " "), err)
	}
	var files []string
	for line := range strings.Lines(string(out)) {
		for field := range strings.FieldsSeq(line) {
			if strings.HasPrefix(field, "/") {
				files = append(files, field)
			}
		}
	}
	return files, nil
}
