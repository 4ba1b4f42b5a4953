package archive

import "io/fs"

// Progress is called with the progress of a step. An error from it ends the work, and is returned.
type Progress func(step string, done, total int64) error

func (p Progress) report(step string, done, total int64) error {
	if p == nil {
		return nil
	}
	return p(step, done, total)
}

// meteredFile reports each read.
type meteredFile struct {
	fs.File
	progress   Progress
	step       string
	done, size int64
}

func (f *meteredFile) Read(p []byte) (int, error) {
	if err := f.progress.report(f.step, f.done, f.size); err != nil {
		return 0, err
	}
	n, err := f.File.Read(p)
	f.done += int64(n)
	return n, err
}
