package process

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// RequestScreen sends a request to the guest's screen. After an error it is unknown whether the request took effect.
func (p *Process) RequestScreen(ctx context.Context, q ipc.ScreenRequest) (a ipc.ScreenResponse, err error) {
	theirs, mine, err := socketPair()
	if err != nil {
		return a, err
	}
	defer mine.Close()
	defer context.AfterFunc(ctx, func() { mine.Close() })()
	p.sendWithSocket(ipc.Command{Kind: ipc.CommandScreen, Screen: &q}, theirs)
	if err := json.NewDecoder(io.LimitReader(mine, ipc.MaxScreenResponseBytes)).Decode(&a); err != nil {
		return a, fmt.Errorf("the guest's process has not responded: %w", err)
	}
	return a, nil
}
