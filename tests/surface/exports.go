package surface

import (
	"bytes"
	"go/types"

	"golang.org/x/tools/go/gcexportdata"
)

var publicPackages = []string{"console", "audit"}

// exportData encodes a package's declarations and all types that they refer to, without source positions.
func exportData(pkg *types.Package) ([]byte, error) {
	var b bytes.Buffer
	err := gcexportdata.Write(&b, nil, pkg)
	return b.Bytes(), err
}
