// Package templates reads collections of prompt templates. It keeps each text byte for byte and declares its variables,
// but renders nothing.
package templates
