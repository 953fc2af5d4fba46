package config

import (
	"os"
	"reflect"
	"strings"
	"testing"
)

func configOfText(text string) (Config, error) {
	s, err := ParseFile("f", []byte("role: all\n"+text))
	if err != nil {
		return Config{}, err
	}
	return New(s)
}

func TestEveryMixOfSpellingsGivesTheSameConfiguration(t *testing.T) {
	texts := []string{"backup-dir: /b\n"}
	for _, spellings := range [][]string{
		{"data: d", "data: [d]", `data: "./d/"`, "data:\r\n- d\r"},
		{"insecure: off", "insecure: no", "insecure: False", ""},
		{"wakeup-latency: on", "wakeup-latency: YES"},
		{"backup-every: 24h", "backup-every: 1d", "backup-every: 1440 min"},
		{"cert-lifetime: 336h", "cert-lifetime: 2w", "cert-lifetime: 14 days"},
	} {
		var longer []string
		for _, text := range texts {
			for _, line := range spellings {
				longer = append(longer, text+line+"\n")
			}
		}
		texts = longer
	}
	want, _ := configOfText(texts[0])
	for _, text := range texts {
		if got, err := configOfText(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestMisspelledDirectoryIsRefusedUnlessItExists(t *testing.T) {
	t.Chdir(t.TempDir())
	for dir, cause := range map[string]string{"~/x": "'~'", "a, b": "data: [a, b]", "a,b": "data: [a,b]", "$HOME/y": "'$'", "x/${USER}": "'$'"} {
		if _, err := configOfText("data: " + dir); err == nil || !strings.HasPrefix(err.Error(), "f:2: ") || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: %v", dir, err)
		}
		if _, err := configOfText("data: ./" + dir); err != nil {
			t.Error(err)
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := configOfText("data: " + dir); err != nil {
			t.Error(err)
		}
	}
	if _, err := configOfText("data: a,b/new"); err != nil {
		t.Error(err)
	}
}

func TestAddressAsLustreWritesIt(t *testing.T) {
	for text, want := range map[string]string{"10.0.0.1@tcp": "10.0.0.1:9880", "mds:7@tcp0": "mds:7", "mds@o2ib": "", "a@tcp:b@tcp": "", "@tcp": ""} {
		if got, err := ParseAddress(text); got != want || err != nil && !strings.Contains(err.Error(), "TCP only") {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
}
