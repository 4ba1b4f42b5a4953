package hostinfo

import "time"

// FileListing is one page of a folder in a restore point. The folder "/" has the file systems.
type FileListing struct {
	Files []GuestFile `json:"files"`
	Next  string      `json:"next,omitempty"` // the name to continue after; "" on the last page
}

// GuestFile is an entry of a FileListing.
type GuestFile struct {
	// Name has \xNN for backslashes and unprintable bytes, as paths in requests do.
	Name      string    `json:"name"`
	Type      FileType  `json:"type"`
	SizeBytes int64     `json:"size_bytes"`
	Modified  time.Time `json:"modified,omitzero"`
	// Detail is a link's target, a file system's type and label, or why the entry is unreadable.
	Detail string `json:"detail,omitempty"`
}

// FileType is the type of a GuestFile.
type FileType string

// The values of FileType.
const (
	TypeFile       FileType = "file"
	TypeFolder     FileType = "folder"
	TypeLink       FileType = "link"
	TypeFileSystem FileType = "filesystem"
	TypeOther      FileType = "other"
)
