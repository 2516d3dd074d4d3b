#cloud-config
hostname: shop
