package units

import (
	"math"
	"strings"
	"testing"
)

func TestSizes(t *testing.T) {
	for _, tt := range []struct {
		text  string
		bytes int64
		exact string
	}{
		{"10GiB", 10 << 30, "10GiB"},
		{"10gi", 10 << 30, "10GiB"},
		{"10GB", 10e9, "10GB"},
		{" 1.5 GiB ", 3 << 29, "1536MiB"},
		{"500k", 500e3, "500kB"},
		{"0.1MB", 100e3, "100kB"},
		{"4.1MB", 4100e3, "4100kB"},
		{"010", 10, "10B"},
		{"4096", 4096, "4KiB"},
		{"9223372036854775807", math.MaxInt64, "9223372036854775807B"},
	} {
		if got, err := ParseSize(tt.text); got != tt.bytes || err != nil {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", tt.text, got, err, tt.bytes)
		}
		if got := ExactSize(tt.bytes); got != tt.exact {
			t.Errorf("ExactSize(%d) = %q, want %q", tt.bytes, got, tt.exact)
		}
		if got, err := ParseSize(tt.exact); got != tt.bytes || err != nil {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", tt.exact, got, err, tt.bytes)
		}
	}
}

func TestInvalidSizes(t *testing.T) {
	for cause, texts := range map[string][]string{
		"not a positive size": {"", "-1", "GiB", "1,5GB", "1e9", "0x10", "1.2.3GB", "10Gbit", "10i", "10BB", strings.Repeat("1", 65)},
		"less than one byte":  {"0", "0GiB", "0.5"},
		"too large":           {"9223372036854775808", "8192PiB"},
	} {
		for _, text := range texts {
			if _, err := ParseSize(text); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("ParseSize(%q) returned %v, want %q", text, err, cause)
			}
		}
	}
}
