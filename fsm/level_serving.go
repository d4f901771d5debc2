package fsm

// ServingLevel is the lowest feature level at which this program serves data. It applies every level, but proposes
// data only from this one on. The previous release supports it too, so reaching it does not prevent a rollback.
const ServingLevel = 8
