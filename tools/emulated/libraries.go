package emulated

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// Libraries are the files that a dynamic program needs beside itself, as a command lists them: ldd PROGRAM, perhaps in another tree.
func Libraries(ctx context.Context, ldd ...string) ([]string, error) {
	out, err := exec.CommandContext(ctx, ldd[0], ldd[1:]...).Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(ldd, " "), err)
	}
	var files []string
	for line := range strings.Lines(string(out)) {
		for word := range strings.FieldsSeq(line) {
			if strings.HasPrefix(word, "/") {
				files = append(files, word)
			}
		}
	}
	return files, nil
}
