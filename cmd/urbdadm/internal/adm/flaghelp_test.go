package adm

import "testing"

func TestEveryOptionIsExplained(t *testing.T) {
	for i := range commands {
		for _, o := range commands[i].options() {
			if o.help == "" {
				t.Errorf("help %s says nothing about --%s", commands[i].name, o.name)
			}
		}
	}
}
