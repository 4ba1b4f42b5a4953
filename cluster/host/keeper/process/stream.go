package process

import (
	"os"

	"github.com/pollux-ha/pollux/cluster/link"
)

// Stream has the process tell what its disks hold as of one moment, on a connection that is the caller's (backups.Receive). names say which disks;
// "": that one is left out. path stands for the copy in the process's status and in its event. With near the process waits shortly before that moment
// (link.StreamNear).
func (p *Process) Stream(path string, names []string, near bool) (job *BackupJob, conn *os.File, err error) {
	if !p.Follows(link.BackupStreams) {
		return nil, nil, ErrNoSeries
	}
	job = p.newBackupJob(path)
	err = p.orderBackup(job, func() (orders []link.Message, err error) {
		conn, orders, err = connect(names)
		for _, m := range orders {
			m.Order.Near = near
		}
		return orders, err
	})
	if err != nil && conn != nil {
		conn.Close()
	}
	return job, conn, err
}
