services:
  migrate: {image: shop, profiles: [live]}
