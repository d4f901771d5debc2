package auth

import "fmt"

// A RoleError refuses an action for which the caller's role is too low.
type RoleError struct {
	// Action is the subject of the message.
	Action           string
	Required, Actual Role
}

func (e *RoleError) Error() string {
	return fmt.Sprintf("%s needs the role %s; this credential has the role %s", e.Action, e.Required, e.Actual)
}

// Require returns a [*RoleError] unless the caller has the role.
func (id Identity) Require(role Role, action string) error {
	if id.Role >= role {
		return nil
	}
	return &RoleError{Action: action, Required: role, Actual: id.Role}
}
