package console

import "github.com/pollux-ha/pollux/cluster/hostinfo"

// FileSystem is a file system that Pollux uses on a member.
type FileSystem = hostinfo.FileSystem
