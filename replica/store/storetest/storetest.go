// Package storetest damages disks in tests.
package storetest

import "os"

// Untracked is the path of a disk that is written to behind its store's back.
type Untracked string

// WriteAt implements io.WriterAt.
func (path Untracked) WriteAt(p []byte, offset int64) (int, error) {
	f, err := os.OpenFile(string(path), os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.WriteAt(p, offset)
}
