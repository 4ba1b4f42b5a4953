package config

import (
	"testing"
	"time"
)

// Unless a timeout is configured, a guest that is stopped gets as much time as one whose host shuts down, and more
// while it needs it.
func TestTimeToStop(t *testing.T) {
	c := Config{}.WithDefaults().WithDefaults()
	if c.Timeouts.Stop < c.Shutdown.Stop || !c.Timeouts.StopExtends || !c.Shutdown.StopExtends {
		t.Errorf("by default %+v, and %v where the host ends", c.Timeouts, c.Shutdown.Stop)
	}
	c = Config{Timeouts: Timeouts{Stop: Duration(time.Minute)}}.WithDefaults()
	if c.Timeouts.Stop.D() != time.Minute || c.Timeouts.StopExtends {
		t.Errorf("given: %+v", c.Timeouts)
	}
}
