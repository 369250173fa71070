"""MetalLB's speaker in BGP mode: announces the addresses of LoadBalancer Services to routers."""
