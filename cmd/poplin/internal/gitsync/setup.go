package gitsync

// Unit is the systemd unit of the agent.
const Unit = "poplin-sync-agent.service"
