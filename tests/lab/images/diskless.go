package images

import (
	"context"
	"io/fs"
	"path/filepath"
	"strings"
)

// Diskless are the files of a server in a guest without a disk: for each path in the guest, the file of this machine. `sh /serve` runs it.
type Diskless map[string]string

// DisklessPostgres is PostgreSQL with pgbench's tables, built if need be.
func DisklessPostgres(ctx context.Context, cache string, logf func(string, ...any)) (Diskless, error) {
	return builder{cache, logf}.diskless(ctx, disklessPostgresRecipe)
}

// PostgresClient is the tree that DisklessPostgres is taken from. It has psql and pgbench, and no SSH key.
func PostgresClient(ctx context.Context, cache string, logf func(string, ...any)) (Tree, error) {
	dir, err := builder{cache, logf}.tree(ctx, disklessPostgresRecipe)
	return Tree{Dir: dir}, err
}

// DisklessOrthanc is the DICOM server, built if need be.
func DisklessOrthanc(ctx context.Context, cache string, logf func(string, ...any)) (Diskless, error) {
	return builder{cache, logf}.diskless(ctx, disklessOrthancRecipe)
}

func (b builder) diskless(ctx context.Context, r *recipe) (Diskless, error) {
	tree, err := b.tree(ctx, r)
	if err != nil {
		return nil, err
	}
	root, files := filepath.Join(tree, "diskless"), Diskless{}
	return files, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[strings.TrimPrefix(path, root)] = path
		}
		return err
	})
}
