package plot

import (
	"math"
	"reflect"
	"testing"
)

func TestTicks(t *testing.T) {
	for _, c := range []struct {
		most float64
		want []float64
	}{
		{100, []float64{0, 20, 40, 60, 80, 100}},
		{2.2, []float64{0, 0.5, 1, 1.5, 2, 2.5}},
		{0, []float64{0, 0.2, 0.4, 0.6, 0.8, 1}},
		{math.NaN(), []float64{0, 0.2, 0.4, 0.6, 0.8, 1}},
	} {
		got := ticks(c.most, 5)
		for i := range got {
			got[i] = math.Round(got[i]*1e6) / 1e6
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("to %v: %v, not %v", c.most, got, c.want)
		}
	}
}

func TestNumber(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 0.6212: "0.621", 0.0301: "0.0301", 2.223: "2.22", 66: "66", 99.96: "100", 8850.4: "8,850", 1234567: "1,234,567", -0.5: "-0.5", -1200: "-1,200",
	} {
		if got := Number(v); got != want {
			t.Errorf("%v is %s, not %s", v, got, want)
		}
	}
}
