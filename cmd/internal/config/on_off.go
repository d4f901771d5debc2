package config

import (
	"errors"
	"strings"
)

// onOff is a flag whose value is on or off.
type onOff bool

func (v *onOff) Type() string { return "on|off" }

func (v *onOff) String() string {
	if *v {
		return "on"
	}
	return "off"
}

func (v *onOff) Set(s string) error {
	switch strings.ToLower(s) {
	case "on", "true", "1":
		*v = true
	case "off", "false", "0":
		*v = false
	default:
		return errors.New("must be on or off")
	}
	return nil
}
