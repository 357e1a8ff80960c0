# What an upgrade must keep, from the output of poplin status -o json.
"revision \(.revision) \(.digest)",
(.claims[] | "claim \(.subnet) \(.class)"),
(.pods[] | select(.name | startswith("web")) | "pod \(.name) \(.addresses | join(" "))"),
(.peers[] | "peer \(.name) \(.address) \(.backend) \(.subnets | join(" "))"),
(.serviceList[] | "service \(.name) \(.clusterIPs | join(" "))")
